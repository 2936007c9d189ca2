//! The HTTP upgrade to SPDY or WebSocket.

use crate::Call;
use axum::{
    body::Body,
    http::{StatusCode, request::Parts},
    response::Response,
};
use kubeobject::failure::{Failure, Result};
use kubestream::{
    Connection,
    handshake::{self, Accepted, Purpose},
};

pub(super) fn negotiate(parts: &Parts, purpose: Purpose) -> Result<Accepted> {
    let header =
        |name: &str| parts.headers.get_all(name).iter().filter_map(|value| value.to_str().ok()).collect::<Vec<_>>().join(",");
    handshake::negotiate(purpose, header).map_err(Failure::bad_request)
}

/// Returns the response that switches protocols, and runs `session` once it is sent. The connection keeps its
/// [`wire::server::Breaker`], so the session ends with the caller's rights.
pub(super) fn start<F>(
    call: &Call,
    mut parts: Parts,
    accepted: Accepted,
    session: impl FnOnce(Connection) -> F + Send + 'static,
) -> Result<Response>
where
    F: Future<Output = ()> + Send + 'static,
{
    let Accepted { protocol, headers } = accepted;
    let upgraded = wire::server::take_upgrade(&mut parts).ok_or_else(|| Failure::bad_request("a stream needs HTTP/1.1"))?;
    let mut response = Response::builder().status(StatusCode::SWITCHING_PROTOCOLS);
    for (name, value) in headers {
        response = response.header(name, value);
    }
    let response = response.body(Body::empty()).map_err(|error| Failure::bad_request(error.to_string()))?;
    call.services.scope.job(async move {
        match upgraded.await {
            Ok(io) => Box::pin(session(Connection::new(io, protocol).await)).await,
            Err(error) => tracing::debug!(%error, "the upgrade of a Kubernetes client failed"),
        }
    });
    Ok(response)
}
