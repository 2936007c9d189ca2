//! Binds the registry's ports, which pass from a follower's relay to the registry itself when that manager becomes the leader.

use api::Result;
use axum::Router;
use base::supervise::Scope;
use service::images::registry::Registry;
use std::{collections::BTreeSet, net::SocketAddr, time::Duration};
use wire::server::{Listener, bind, serve_plain_on};

/// How often a failed bind is repeated.
const BIND_RETRIES: usize = 100;
const BIND_RETRY_DELAY: Duration = Duration::from_millis(50);
/// The delay between two checks for a new address of the server.
const ADDRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Serves a router without TLS on the registry's loopback address.
pub async fn serve_loopback(router: Router, scope: &Scope) {
    listen(Registry::LOOPBACK, scope, move |listener, scope| serve_plain_on(router, listener, scope)).await;
}

/// Runs `serve` on an address until the scope stops. A free port is bound when this returns, and another one is retried in the
/// background. Failures are only logged.
pub async fn listen<F>(address: SocketAddr, scope: &Scope, serve: impl FnOnce(Listener, Scope) -> F + Send + 'static)
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    let (mut bound, own) = (bind(address).await, scope.clone());
    scope.job(async move {
        for _ in 0..BIND_RETRIES {
            if bound.is_ok() {
                break;
            }
            tokio::time::sleep(BIND_RETRY_DELAY).await;
            bound = bind(address).await;
        }
        let served = match bound {
            Ok(listener) => serve(listener, own).await,
            Err(error) => Err(error),
        };
        if let Err(error) = served {
            tracing::error!(%address, %error, "the registry is not served");
        }
    });
}

/// Like [`listen`], at every address that `current` returns over time. A socket at a former address stays bound, and works again if
/// the server gets that address back.
pub async fn listen_at_current<F>(
    current: impl Fn() -> Option<SocketAddr> + Send + 'static,
    scope: &Scope,
    serve: impl FnOnce(Listener, Scope) -> F + Clone + Send + 'static,
) where
    F: Future<Output = Result<()>> + Send + 'static,
{
    let Some(first) = current() else { return };
    listen(first, scope, serve.clone()).await;
    let (mut bound, own) = (BTreeSet::from([first]), scope.clone());
    scope.job(async move {
        loop {
            tokio::time::sleep(ADDRESS_INTERVAL).await;
            if let Some(address) = current().filter(|address| bound.insert(*address)) {
                listen(address, &own, serve.clone()).await;
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_port_is_bound_once_it_is_free() {
        let taken = bind(([127, 0, 0, 1], 0).into()).await.unwrap();
        let (address, scope, (sender, bound)) = (taken.local_addr().unwrap(), Scope::new(), tokio::sync::oneshot::channel());
        let listening = listen(address, &scope, move |listener, _| async move {
            sender.send(listener.local_addr().unwrap()).unwrap();
            Ok(())
        });
        listening.await;
        drop(taken);
        assert_eq!(bound.await.unwrap(), address);
    }
}
