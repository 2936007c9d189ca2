//! The sockets of the web console. The manager runs on if one of them cannot be bound.

use api::{
    Name,
    cluster::console::{PORT, SOCKET_NAME},
};
use axum::{Router, extract::Request, middleware::map_request};
use base::supervise::Scope;
use cluster::CachedState;
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;
use wire::server::{self, Breaker, Certificate, Listener};

/// The shortest time between two looks at the settings.
const SETTINGS_INTERVAL: Duration = Duration::from_millis(250);
const FIRST_BIND_DELAY: Duration = Duration::from_millis(100);
const MAX_BIND_DELAY: Duration = Duration::from_secs(60);

/// What the console needs of its manager.
pub struct ConsolePorts {
    pub api: Router,
    pub certificate: Certificate,
    pub cached: Arc<dyn Fn() -> CachedState + Send + Sync>,
    /// Announces changes of the state. One of several managers has none, and polls.
    pub changes: Option<watch::Receiver<CachedState>>,
}

impl ConsolePorts {
    /// Serves the console until the scope stops.
    pub fn serve(self, options: &crate::Options, scope: &Scope) {
        if !options.has_console {
            return;
        }
        let (cached, name) = (Arc::clone(&self.cached), options.server.clone());
        let router = console::router(self.api.clone(), Arc::new(move |host: &str| is_own_host(&cached(), &name, host)));
        let (plain, own) = (router.clone(), scope.clone());
        scope.job(async move { report(server::serve_plain_on(plain, bind([127, 0, 0, 1].into()).await, own).await) });
        let (local, own, path) = (router.clone(), scope.clone(), options.socket.with_file_name(SOCKET_NAME));
        scope.job(async move { report(server::serve_unix(local, &path, own).await) });
        scope.job(self.follow_settings(options.server.clone(), router));
    }

    async fn follow_settings(mut self, name: Name, router: Router) {
        loop {
            let (address, tasks) = (exposed_address(&(self.cached)(), &name), Tasks(Scope::new()));
            let closed = CancellationToken::new();
            let _close_on_drop = closed.clone().drop_guard();
            if let Some(address) = address {
                let (router, certificate, own) = (ending_with(router.clone(), closed), self.certificate.clone(), tasks.0.clone());
                tasks.0.job(async move { report(server::serve_browsers(router, bind(address).await, certificate, own).await) });
            }
            while exposed_address(&(self.cached)(), &name) == address {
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

/// Tasks that end when this is dropped.
pub struct Tasks(pub Scope);

impl Drop for Tasks {
    fn drop(&mut self) {
        self.0.stop();
    }
}

/// Aborts the router's connections when `closed` is cancelled. A terminal would otherwise outlive its listener.
fn ending_with(router: Router, closed: CancellationToken) -> Router {
    router.layer(map_request(move |request: Request| {
        if let Some(breaker) = request.extensions().get::<Breaker>() {
            breaker.arm(&closed);
        }
        std::future::ready(request)
    }))
}

fn exposed_address(cached: &CachedState, name: &Name) -> Option<IpAddr> {
    cached.state.servers.get(name).filter(|_| cached.state.console.exposed).map(|server| server.address)
}

fn is_own_host(cached: &CachedState, name: &Name, host: &str) -> bool {
    cached.state.console.host.as_deref() == Some(host)
        || exposed_address(cached, name).is_some_and(|own| host.parse::<IpAddr>() == Ok(own))
}

/// Waits until the console's port is free at an address.
async fn bind(address: IpAddr) -> Listener {
    let mut delay = FIRST_BIND_DELAY;
    loop {
        match server::bind(SocketAddr::new(address, PORT)).await {
            Ok(listener) => return listener,
            Err(error) if delay == FIRST_BIND_DELAY => report(Err(error)),
            Err(_) => {}
        }
        sleep(delay).await;
        delay = MAX_BIND_DELAY.min(delay * 2);
    }
}

fn report(served: api::Result<()>) {
    if let Err(error) = served {
        tracing::warn!(%error, "the web console is not served");
    }
}
