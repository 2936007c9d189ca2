//! The API socket on a server that is not a manager. It relays the bytes of each connection to the manager.

use super::{accept, bind_unix};
use crate::{
    client::outage,
    connection::{
        io::{Connection, connect_tls, copy_duplex, linger},
        tls::Remote,
    },
    identity::Identity,
};
use api::{Error, Result};
use base::supervise::Scope;
use std::{net::SocketAddr, path::Path, sync::Arc};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    sync::watch,
    time::timeout,
};

/// The maximum number of request header bytes to read before responding with an error.
const HEAD_MAX: usize = 64 * 1024;

/// Relays connections from a root-only socket to the manager's current address, until the scope stops. The manager sees this
/// server as the caller ([`crate::identity::Principal::Server`]). If the manager is unreachable, the response is 503 with the
/// reason.
pub async fn tunnel(path: &Path, manager: watch::Receiver<SocketAddr>, identity: Identity, scope: Scope) -> Result<()> {
    let socket = bind_unix(path).await?;
    let identity = Arc::new(identity);
    accept(
        || socket.accept(),
        &scope,
        |caller, place| {
            let (address, identity) = (*manager.borrow(), Arc::clone(&identity));
            async move {
                relay(caller, address, &identity).await;
                drop(place);
            }
        },
    )
    .await
}

async fn relay(caller: Connection, manager: SocketAddr, identity: &Identity) {
    let connected = async { connect_tls(&Remote::new(manager, identity, None)?).await };
    match connected.await {
        Ok(onward) => copy_duplex(caller, onward).await,
        Err(error) => respond_with_error(caller, &outage::explain(&manager.to_string(), error)).await,
    }
}

/// Responds to any request with the error. It first reads the request's headers, because an unsolicited response would be a
/// protocol error.
async fn respond_with_error(mut caller: Connection, error: &Error) {
    let body = serde_json::to_string(error).unwrap_or_default();
    let status = http::StatusCode::from_u16(error.kind.http_status()).unwrap_or(http::StatusCode::SERVICE_UNAVAILABLE);
    let answer = format!(
        "HTTP/1.1 {status}\r\ncontent-type: application/json\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
        body.len()
    );
    let exchange = async {
        let mut head = Vec::new();
        while !head.windows(4).any(|end| end == b"\r\n\r\n") && head.len() < HEAD_MAX {
            if caller.read_buf(&mut head).await? == 0 {
                return Ok(());
            }
        }
        caller.write_all(answer.as_bytes()).await
    };
    match timeout(super::HEADER_TIMEOUT, exchange).await {
        Ok(Ok(())) => linger(caller).await,
        Ok(Err(error)) => tracing::debug!(%error, "the client disconnected before the outage error was sent"),
        Err(_) => tracing::debug!("the client sent no request"),
    }
}
