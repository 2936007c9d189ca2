//! The API's port at the server's IPv6 addresses. It is open while the cluster has public IPv6.

use crate::{console_ports::Tasks, http};
use axum::Router;
use base::{backoff::Backoff, supervise::Scope};
use cluster::CachedState;
use std::{net::Ipv6Addr, sync::Arc, time::Duration};
use tokio::{sync::watch, time::sleep};
use wire::server::{self, Certificate};

/// The shortest time between two looks at the setting.
const SETTINGS_INTERVAL: Duration = Duration::from_millis(250);
/// The initial and maximum delay after the port could not be opened, as on a kernel without IPv6.
const BIND_BACKOFF: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(600));

/// What the port needs of its manager.
pub struct Ipv6Port {
    pub api: Router,
    pub certificate: Certificate,
    pub cached: Arc<dyn Fn() -> CachedState + Send + Sync>,
    /// Announces changes of the state. One of several managers has none, and polls.
    pub changes: Option<watch::Receiver<CachedState>>,
}

impl Ipv6Port {
    /// Opens and closes the port as the setting changes, until the scope stops. Only a manager that is a process of its own has
    /// the port, as with the console.
    pub fn serve(self, options: &crate::Options, scope: &Scope) {
        if options.has_console {
            scope.job(self.follow_setting(options.listen.port()));
        }
    }

    fn is_on(&self) -> bool {
        (self.cached)().state.cluster.as_ref().is_some_and(|cluster| cluster.public_ipv6)
    }

    async fn follow_setting(mut self, port: u16) {
        loop {
            let (is_on, tasks) = (self.is_on(), Tasks(Scope::new()));
            if is_on {
                tasks.0.job(listen(port, http::for_network(self.api.clone()), self.certificate.clone(), tasks.0.clone()));
            }
            while self.is_on() == is_on {
                sleep(SETTINGS_INTERVAL).await;
                if let Some(changes) = &mut self.changes
                    && changes.changed().await.is_err()
                {
                    return;
                }
            }
        }
    }
}

async fn listen(port: u16, router: Router, certificate: Certificate, scope: Scope) {
    let mut backoff = Backoff::new(BIND_BACKOFF.0, BIND_BACKOFF.1);
    loop {
        let served = match server::bind((Ipv6Addr::UNSPECIFIED, port).into()).await {
            Ok(listener) => server::serve_tls_with(router.clone(), listener, certificate.clone(), scope.clone()).await,
            Err(error) => Err(error),
        };
        let Err(error) = served else { return };
        tracing::warn!(%error, "the API is not served over IPv6");
        sleep(backoff.next_delay()).await;
    }
}
