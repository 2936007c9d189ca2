//! The registry's ports on a manager that does not lead. Both pass everything to the leader's TLS port.
//!
//! The leader decides on access by the client's token alone, so the relay adds no rights. TLS connections are passed on still
//! encrypted, and the leader's certificate covers the addresses of all managers.

use super::{VERSION, ports};
use crate::http::layers::reader::restricted;
use api::{Error, Result, path::REGISTRY_PORT};
use axum::{
    Router,
    extract::{Request, State},
    http::StatusCode,
    response::{IntoResponse, Response},
};
use base::supervise::Scope;
use service::images::registry::registry_error;
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt as _},
    sync::{Semaphore, watch},
    time::{sleep, timeout},
};
use wire::{
    client::Client,
    identity::LiveIdentity,
    server::{Listener, RegistryError},
    transport::{Connection, connect_with},
};

/// How long a client waits for the result of an election.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(2500);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a client may keep sending after the leader has closed. Closing at once could discard the leader's last response.
const CLOSE_DELAY: Duration = Duration::from_millis(500);
/// The maximum number of relayed TLS connections. Further ones wait in the kernel's queue.
const CONNECTIONS_MAX: usize = 1024;
/// The delay after a failed `accept`, which lets other connections close.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The leader's registry.
#[derive(Clone)]
struct Upstream {
    /// The address of the leader's API.
    leader: watch::Receiver<Option<SocketAddr>>,
    own_address: IpAddr,
    port: u16,
    identity: LiveIdentity,
}

/// Relays the registry's ports to the manager whose API is at `leader`, until the scope stops. It never fails the scope.
pub async fn relay(leader: watch::Receiver<Option<SocketAddr>>, own_address: IpAddr, identity: LiveIdentity, scope: &Scope) {
    let upstream = Upstream { leader, own_address, port: REGISTRY_PORT, identity };
    ports::serve_loopback(Router::new().fallback(relay_request).with_state(upstream.clone()), scope).await;
    let address = SocketAddr::new(own_address, REGISTRY_PORT);
    ports::listen(address, scope, move |listener, scope| relay_connections(upstream, listener, scope)).await;
}

impl Upstream {
    /// Waits until a leader is known that is not at `excluded`, and returns the address of its registry.
    async fn leader_other_than(&self, excluded: IpAddr) -> SocketAddr {
        let mut leader = self.leader.clone();
        let found = leader.wait_for(|api| api.is_some_and(|api| api.ip() != excluded)).await.ok().and_then(|api| *api);
        match found {
            Some(api) => SocketAddr::new(api.ip(), self.port),
            None => std::future::pending().await,
        }
    }

    /// Runs `work` with the address of the leader's registry, and cancels it if another manager takes over.
    async fn with_leader<T, F: Future<Output = Result<T>>>(&self, work: impl FnOnce(SocketAddr) -> F) -> Result<T> {
        let found = timeout(ELECTION_TIMEOUT, self.leader_other_than(self.own_address)).await;
        let address = found.map_err(|_| Error::unreachable("the cluster has no leader: see roost cluster status"))?;
        tokio::select! {
            biased;
            outcome = work(address) => outcome,
            _ = self.leader_other_than(address.ip()) => Err(Error::unreachable("the cluster's leader has changed: try again")),
        }
    }
}

async fn relay_request(State(upstream): State<Upstream>, request: Request) -> Response {
    let identity = upstream.identity.clone();
    match upstream.with_leader(move |address| send_request(request, address, identity)).await {
        Ok(response) => response,
        Err(error) => {
            restricted((StatusCode::SERVICE_UNAVAILABLE, [VERSION], RegistryError(registry_error(error))).into_response())
        }
    }
}

async fn send_request(request: Request, address: SocketAddr, identity: LiveIdentity) -> Result<Response> {
    Client::tls_to_manager(address, &identity, None)?.forward(request).await
}

async fn relay_connections(upstream: Upstream, listener: Listener, scope: Scope) -> Result<()> {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        let Ok((client, _)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let upstream = upstream.clone();
        scope.job(async move {
            if let Err(error) = upstream.with_leader(move |address| relay_connection(client, address)).await {
                tracing::debug!(%error, "a connection to the registry is not relayed");
            }
            drop(permit);
        });
    }
    Ok(())
}

/// Copies bytes in both directions until the leader closes, so that its timeouts also limit the relayed connection.
async fn relay_connection(client: Connection, address: SocketAddr) -> Result<()> {
    let Ok(Ok(leader)) = timeout(CONNECT_TIMEOUT, connect_with(None, address)).await else {
        return Err(Error::unreachable(format!("the registry at {address} does not answer")));
    };
    let ((from_client, to_client), (from_leader, to_leader)) = (tokio::io::split(client), tokio::io::split(leader));
    let (mut requests, mut responses) =
        (Box::pin(copy_to_end(from_client, to_leader)), Box::pin(copy_to_end(from_leader, to_client)));
    tokio::select! {
        biased;
        () = &mut requests => responses.await,
        () = &mut responses => timeout(CLOSE_DELAY, requests).await.unwrap_or_default(),
    }
    Ok(())
}

/// Copies one direction of a connection and closes it. The peers detect a failure themselves, as a truncated TLS stream.
async fn copy_to_end(mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
    let _ = tokio::io::copy(&mut from, &mut to).await;
    let _ = to.shutdown().await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::{
        Json,
        body::{Body, to_bytes},
        http::{HeaderMap, header},
    };
    use wire::{
        identity::{Authority, Subject},
        server::{bind, serve_tls_on},
    };

    fn upstream(leader: watch::Receiver<Option<SocketAddr>>, port: u16) -> Upstream {
        let subject = Subject::Server("s1".parse().unwrap());
        let identity = Authority::create("home").unwrap().issue(&subject, Duration::from_secs(600), &[]).unwrap();
        Upstream { leader, own_address: [127, 0, 0, 2].into(), port, identity: identity.into() }
    }

    async fn echo_token(headers: HeaderMap) -> Json<String> {
        Json(headers.get(header::AUTHORIZATION).map_or("none", |value| value.to_str().unwrap()).to_owned())
    }

    #[tokio::test]
    async fn both_ports_reach_the_leader_with_the_credentials_of_the_client() {
        let (any, scope) = (SocketAddr::from(([127, 0, 0, 1], 0)), Scope::new());
        let (leader, follower) = (bind(any).await.unwrap(), bind(any).await.unwrap());
        let (address, relayed) = (leader.local_addr().unwrap(), follower.local_addr().unwrap());
        let known = watch::Sender::new(Some(address));
        let upstream = upstream(known.subscribe(), address.port());
        let serving = serve_tls_on(Router::new().fallback(echo_token), leader, upstream.identity.clone(), scope.clone());
        let relaying = relay_connections(upstream.clone(), follower, scope.clone());
        scope.job(async move { serving.await.unwrap() });
        scope.job(async move { relaying.await.unwrap() });
        assert_eq!(Client::tls(relayed, &upstream.identity).unwrap().get::<String>("/v2/").await.unwrap(), "none");
        let request = Request::builder().uri("/v2/").header(header::AUTHORIZATION, "Bearer a").body(Body::empty()).unwrap();
        let response = relay_request(State(upstream), request).await;
        assert_eq!(to_bytes(response.into_body(), 100).await.unwrap(), "\"Bearer a\"");
    }

    #[tokio::test(start_paused = true)]
    async fn without_a_leader_the_registry_is_unavailable() {
        let known = watch::Sender::new(None);
        let response = relay_request(State(upstream(known.subscribe(), 0)), Request::new(Body::empty())).await;
        assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert!(to_bytes(response.into_body(), 1024).await.unwrap().starts_with(b"{\"errors\":"));
    }
}
