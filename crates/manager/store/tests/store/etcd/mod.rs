//! Tests the replicated store against the etcd of Debian 12 (3.4) and Debian 13 (3.5).

/// Runs each of the given functions as a test on both versions.
macro_rules! on_both_versions {
    ($($test:ident),* $(,)?) => {$(
        mod $test {
            #[tokio::test]
            async fn etcd_3_4() {
                super::$test(crate::etcd::server::Setup::new("bookworm")).await;
            }

            #[tokio::test]
            async fn etcd_3_5() {
                super::$test(crate::etcd::server::Setup::new("trixie")).await;
            }
        }
    )*};
}

mod faults;
mod members;
mod proxy;
mod server;
mod single;
