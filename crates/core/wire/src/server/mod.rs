//! The HTTP server: serves an axum router on a root-only Unix socket or over mTLS, with limits on every connection.

mod anonymous;
mod body;
mod breaker;
mod certificate;
mod handshakes;
mod pod_socket;
#[cfg(test)]
mod tests;
mod tunnel;
mod unix_socket;
mod upgrade;

pub use crate::{connection::io::Upgraded, transport::Listener};
pub(crate) use anonymous::connect_in_process;
pub use anonymous::serve_browsers;
pub use body::{
    ApiError, Body, Cleared, Json, Opaque, RegistryError, encode_for, for_reader, json_array, ndjson, ndjson_results,
    receiver_stream,
};
pub use breaker::Breaker;
pub use certificate::Certificate;
pub use pod_socket::PodSocket;
pub use tunnel::tunnel;
pub use unix_socket::{UnixSocket, bind_unix, bind_unix_when_released};
pub use upgrade::{take_upgrade, upgrade};

use crate::{
    connection::io::{Connection, HANDSHAKE_TIMEOUT, linger},
    identity::{DockerClient, Identity, LiveIdentity, ManagerMark, Principal},
};
use axum::{Router, extract::ConnectInfo};
use base::supervise::Scope;
use http::{Request, Response};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use model::{Error, Result};
use nix::sys::resource::{Resource, getrlimit};
use std::{convert::Infallible, future::Future, io, net::SocketAddr, path::Path, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{sleep, timeout, timeout_at},
};
use tokio_rustls::TlsAcceptor;
use tower::ServiceExt as _;

/// Connections open at once on one socket; further ones wait in the kernel's queue. Each of 5,000 servers keeps several
/// connections to the manager.
pub const CONNECTIONS_MAX: u32 = 65_536;
/// The timeout for a request's headers, counted from the start of the connection or from the previous response.
pub const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// How long requests in progress may continue after the server's task scope is told to stop.
pub const SHUTDOWN_GRACE: Duration = Duration::from_secs(2);
/// The delay after a failed `accept`. That happens when file descriptors run out, and the delay lets other connections close.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// The shortest time between two warnings that a listener cannot accept connections.
const ACCEPT_WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The extension of each request whose connection an agent relays for a pod. Its client's certificate is ignored.
#[derive(Clone, Copy)]
pub struct Relayed;

impl Relayed {
    /// The byte that the agent sends before those of the pod. No TLS record starts with it. It only takes rights away, and so needs
    /// no authentication.
    pub const PREFIX: u8 = b'K';
}

/// A connection's permit, one of [`CONNECTIONS_MAX`]. It is released when the last clone is dropped.
pub(crate) type ConnectionPermit = Arc<OwnedSemaphorePermit>;

/// Serves the router on a root-only Unix socket until `scope` stops. A socket that a dead process left is replaced. Fails if a
/// live process listens at the path.
pub async fn serve_unix(router: Router, path: &Path, scope: Scope) -> Result<()> {
    serve_unix_on(router, bind_unix(path).await?, scope).await
}

/// Like [`serve_unix`], on a socket that is already bound.
pub async fn serve_unix_on(router: Router, socket: UnixSocket, scope: Scope) -> Result<()> {
    accept(
        || socket.accept(),
        &scope,
        |stream, permit| {
            let (router, scope) = (router.clone(), scope.clone());
            async move { Caller { principal: Principal::Root, mark: None, address: None, permit }.serve(stream, router, scope).await }
        },
    )
    .await
}

/// Serves the router over TLS until the scope stops. Clients without a certificate, such as joining servers, can connect too.
pub async fn serve_tls(router: Router, address: SocketAddr, identity: Identity, scope: Scope) -> Result<()> {
    serve_tls_on(router, bind(address).await?, identity, scope).await
}

/// Like [`serve_tls`], on a socket that is bound already.
pub async fn serve_tls_on(router: Router, listener: Listener, identity: impl Into<LiveIdentity>, scope: Scope) -> Result<()> {
    serve_tls_with(router, listener, Certificate::of(identity.into())?, scope).await
}

/// Like [`serve_tls_on`], with a certificate that may change.
pub async fn serve_tls_with(router: Router, listener: Listener, certificate: Certificate, scope: Scope) -> Result<()> {
    let queue = handshakes::HandshakeQueue::new();
    accept(
        || listener.accept(),
        &scope,
        |(stream, address), permit| {
            let (router, scope, acceptor, queue) = (router.clone(), scope.clone(), certificate.0(), queue.clone());
            async move {
                if !queue.admit().await {
                    tracing::debug!(%address, "connection dropped, because the server is busy");
                    return;
                }
                match accept_tls(stream, &acceptor).await {
                    Ok((stream, principal, mark)) => {
                        Caller { principal, mark, address: Some(address), permit }.serve(stream, router, scope).await
                    }
                    Err(error) => tracing::debug!(%address, %error, "connection refused"),
                }
            }
        },
    )
    .await
}

/// Serves the router without TLS or authentication, on a socket that is already bound. Use it only on loopback.
pub async fn serve_plain_on(router: Router, listener: Listener, scope: Scope) -> Result<()> {
    accept(
        || listener.accept(),
        &scope,
        |(stream, address), permit| {
            let (router, scope) = (router.clone(), scope.clone());
            Caller { principal: Principal::Anonymous, mark: None, address: Some(address), permit }.serve(stream, router, scope)
        },
    )
    .await
}

/// Binds a TCP socket, so that the caller can detect a failure before it starts anything else.
pub async fn bind(address: SocketAddr) -> Result<Listener> {
    Listener::bind(address).await.map_err(|e| cannot_listen(&address.to_string(), &e))
}

pub(crate) fn cannot_listen(address: &str, error: &io::Error) -> Error {
    match error.kind() {
        io::ErrorKind::AddrInUse => Error::conflict(format!("cannot listen at {address}: another program uses that port"))
            .hint("is roost running here already?"),
        io::ErrorKind::AddrNotAvailable => Error::usage(format!("cannot listen at {address}: this machine has no such address")),
        _ => Error::failed(format!("cannot listen at {address}: {error}")),
    }
}

/// Returns how many connections one socket may have open. An eighth of the process's file descriptors stays free for its other work.
fn connection_limit() -> u32 {
    let files = getrlimit(Resource::RLIMIT_NOFILE).map_or(u64::MAX, |(soft, _)| soft);
    u32::try_from(files - files / 8).unwrap_or(u32::MAX).min(CONNECTIONS_MAX)
}

/// Accepts connections until the scope stops, then waits up to [`SHUTDOWN_GRACE`] for the open ones.
async fn accept<C, A, H>(next: impl Fn() -> A, scope: &Scope, handle: impl Fn(C, ConnectionPermit) -> H) -> Result<()>
where
    A: Future<Output = io::Result<C>>,
    H: Future<Output = ()> + Send + 'static,
{
    accept_up_to(connection_limit(), next, scope, handle).await
}

async fn accept_up_to<C, A, H>(
    limit: u32,
    next: impl Fn() -> A,
    scope: &Scope,
    handle: impl Fn(C, ConnectionPermit) -> H,
) -> Result<()>
where
    A: Future<Output = io::Result<C>>,
    H: Future<Output = ()> + Send + 'static,
{
    let places = Arc::new(Semaphore::new(limit as usize));
    let mut quiet_until = base::env::timer();
    let mut warn = |why: &str| {
        if base::env::timer() >= quiet_until {
            tracing::warn!(why, limit, "cannot accept a connection");
            quiet_until = base::env::timer() + ACCEPT_WARNING_INTERVAL;
        }
    };
    loop {
        if places.available_permits() == 0 && limit == connection_limit() {
            warn("the limit of connections is reached: raise the limit of open files");
        }
        let accepted = async {
            let place = Arc::clone(&places).acquire_owned().await.map_err(io::Error::other)?;
            Ok((next().await?, Arc::new(place)))
        };
        let accepted: io::Result<_> = tokio::select! {
            () = scope.stopping() => break,
            accepted = accepted => accepted,
        };
        match accepted {
            Ok((connection, place)) => scope.graceful_job(SHUTDOWN_GRACE, handle(connection, place)),
            Err(error) => {
                warn(&error.to_string());
                sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    timeout(SHUTDOWN_GRACE, places.acquire_many(limit)).await.ok();
    Ok(())
}

/// Performs the server's TLS handshake, and returns the stream and the authenticated client.
async fn accept_tls(stream: Connection, acceptor: &TlsAcceptor) -> io::Result<(Connection, Principal, Option<Mark>)> {
    let (mut stream, deadline) = (BufReader::with_capacity(1, stream), base::env::timer() + HANDSHAKE_TIMEOUT);
    let is_relayed = timeout_at(deadline, stream.fill_buf()).await??.first() == Some(&Relayed::PREFIX);
    stream.consume(usize::from(is_relayed));
    let stream: Connection = Box::new(stream);
    let handshake = timeout_at(deadline, acceptor.accept(stream).into_fallible());
    let stream = match handshake.await? {
        Ok(stream) => stream,
        Err((error, stream)) => {
            // The TLS alert with the reason must arrive before the connection is reset.
            linger(stream).await;
            return Err(error);
        }
    };
    if is_relayed {
        return Ok((Box::new(stream), Principal::Anonymous, Some(Mark::Relayed)));
    }
    let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    // No CA has verified this certificate, so nothing else may be read from it.
    if let Some(client) = certificate.and_then(|der| DockerClient::of(der)) {
        return Ok((Box::new(stream), Principal::Anonymous, Some(Mark::Docker(client))));
    }
    let principal =
        certificate.map_or(Ok(Principal::Anonymous), |der| Principal::from_certificate(der)).map_err(io::Error::other)?;
    let mark = certificate.and_then(|der| ManagerMark::of(der)).map(Mark::Manager);
    Ok((Box::new(stream), principal, mark))
}

/// What a connection shows besides its principal.
enum Mark {
    Manager(ManagerMark),
    Docker(DockerClient),
    Relayed,
}

/// The client of one accepted connection.
struct Caller {
    principal: Principal,
    mark: Option<Mark>,
    address: Option<SocketAddr>,
    permit: ConnectionPermit,
}

impl Caller {
    async fn serve(self, io: Connection, router: Router, scope: Scope) {
        let breaker = Breaker::default();
        let io = breaker.guard(io);
        let service = service_fn(|mut request: Request<Incoming>| {
            breaker.disarm();
            request.extensions_mut().insert(breaker.clone());
            self.handle_request(request, router.clone())
        });
        let mut builder = http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
        let mut connection = builder.serve_connection(TokioIo::new(io), service).with_upgrades();
        let ended = tokio::select! {
            ended = &mut connection => ended,
            () = scope.stopping() => {
                std::pin::Pin::new(&mut connection).graceful_shutdown();
                (&mut connection).await
            }
        };
        if let Err(error) = ended {
            tracing::debug!(who = %self.principal, %error, "connection broke off");
        }
        if let Some(parts) = connection.into_parts() {
            linger(parts.io.into_inner()).await;
        }
    }

    fn handle_request(
        &self,
        request: Request<Incoming>,
        router: Router,
    ) -> impl Future<Output = Result<Response<axum::body::Body>, Infallible>> + use<> {
        let mut request = request.map(axum::body::Body::new);
        let extensions = request.extensions_mut();
        extensions.insert(self.principal.clone());
        if let Some(Mark::Manager(mark)) = &self.mark {
            extensions.insert(*mark);
        }
        if let Some(Mark::Docker(client)) = &self.mark {
            extensions.insert(client.clone());
        }
        if matches!(self.mark, Some(Mark::Relayed)) {
            extensions.insert(Relayed);
        }
        extensions.insert(Arc::clone(&self.permit));
        if let Some(address) = self.address {
            extensions.insert(ConnectInfo(address));
        }
        router.oneshot(request)
    }
}
