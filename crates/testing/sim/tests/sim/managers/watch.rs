//! A leader whose watch of the store misses changes.

use super::fixtures::*;
use api::path;
use http::Method;

#[test]
fn a_watch_that_starts_over_is_counted() {
    sim::test_with_managers(3, 3, async |cluster| {
        let client = cluster.client(cluster.leader());
        let reloads = async || -> Option<f64> {
            let (_, page) = client.relay(Method::GET, path::METRICS, bytes::Bytes::new()).await.unwrap();
            let page = String::from_utf8(page.to_vec()).unwrap();
            page.lines().find(|line| line.starts_with("roost_store_reloads_total"))?.rsplit(' ').next()?.parse().ok()
        };
        assert_eq!(reloads().await, Some(0.0));
        cluster.store.overflow_watches();
        write(cluster, 2, "app", "text").await.unwrap();
        assert_eq!(reloads().await, Some(1.0));
        assert_eq!(read(cluster, 2, "app").await.unwrap(), "text");
    });
}
