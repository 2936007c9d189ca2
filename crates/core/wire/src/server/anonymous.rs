//! Connections that have no rights of their own: those of browsers, and those from the same process.

use super::{Caller, Certificate, HEADER_TIMEOUT, Listener, accept_up_to};
use crate::{
    connection::{
        io::{Connection, HANDSHAKE_TIMEOUT},
        tls,
    },
    identity::Principal,
};
use axum::Router;
use base::supervise::Scope;
use http::Request;
use hyper::{body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use model::{Error, Result};
use std::{io, net::SocketAddr, sync::Arc};
use tokio::{sync::Semaphore, time::timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

const BROWSER_CONNECTIONS_MAX: u32 = 1024;
const PIPE_BYTES: usize = 64 << 10;

/// Opens a connection to a router in this process, on behalf of a client at `address`.
pub(crate) fn connect_in_process(router: Router, address: Option<SocketAddr>, scope: &Scope) -> Result<Connection> {
    let permit = Arc::new(Semaphore::new(1)).try_acquire_owned().map_err(|error| Error::failed(error.to_string()))?;
    let (near, far) = tokio::io::duplex(PIPE_BYTES);
    let caller = Caller { principal: Principal::Anonymous, mark: None, address, permit: Arc::new(permit) };
    scope.job(caller.serve(Box::new(far), router, scope.clone()));
    Ok(Box::new(near))
}

/// Serves HTTP/2 and HTTP/1.1 over TLS until the scope stops, without asking for a client certificate.
pub async fn serve_browsers(router: Router, listener: Listener, certificate: Certificate, scope: Scope) -> Result<()> {
    accept_up_to(
        BROWSER_CONNECTIONS_MAX,
        || listener.accept(),
        &scope,
        |(stream, address), permit| {
            let caller = Caller { principal: Principal::Anonymous, mark: None, address: Some(address), permit };
            let (router, scope, acceptor) = (router.clone(), scope.clone(), certificate.0());
            async move {
                match handshake(stream, &acceptor).await {
                    Ok((stream, true)) => serve_http2(caller, stream, router, scope).await,
                    Ok((stream, false)) => caller.serve(stream, router, scope).await,
                    Err(error) => tracing::debug!(%address, %error, "connection refused"),
                }
            }
        },
    )
    .await
}

/// Returns the encrypted stream, and whether the client has chosen HTTP/2.
async fn handshake(stream: Connection, mutual: &TlsAcceptor) -> io::Result<(Connection, bool)> {
    let acceptor = TlsAcceptor::from(tls::browser_config(mutual.config()).map_err(io::Error::other)?);
    let stream = timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await??;
    let is_http2 = stream.get_ref().1.alpn_protocol() == Some(&b"h2"[..]);
    Ok((Box::new(stream), is_http2))
}

#[derive(Clone)]
struct Executor(Scope);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, future: F) {
        self.0.job(future);
    }
}

async fn serve_http2(caller: Caller, stream: Connection, router: Router, scope: Scope) {
    let used = CancellationToken::new();
    let first_request = timeout(HEADER_TIMEOUT, used.clone().cancelled_owned());
    let service = service_fn(move |request: Request<Incoming>| {
        used.cancel();
        caller.handle_request(request, router.clone())
    });
    let mut builder = http2::Builder::new(Executor(scope));
    builder.timer(TokioTimer::new()).keep_alive_interval(HEADER_TIMEOUT);
    tokio::select! {
        _ = builder.serve_connection(TokioIo::new(stream), service) => {}
        Err(_) = first_request => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::{Extension, Json};

    #[tokio::test]
    async fn a_client_in_the_same_process_has_only_its_token() {
        let router = Router::new().fallback(|Extension(who): Extension<Principal>, headers: http::HeaderMap| async move {
            Json(who == Principal::Anonymous && headers["authorization"] == "Bearer secret")
        });
        assert!(crate::client::Client::in_process(router, "secret", None).get::<bool>("/").await.unwrap());
    }
}
