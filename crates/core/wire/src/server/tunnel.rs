//! The API socket on a server that is not a manager. It relays the bytes of each connection to the manager.

use super::{ConnectionPermit, accept, bind_unix_when_released};
use crate::{
    client::outage,
    connection::{
        io::{Connection, copy_duplex, linger},
        race::connect_any,
        route::Route,
        tls::Remote,
    },
    identity::LiveIdentity,
};
use base::supervise::Scope;
use model::{Error, Result};
use std::{net::SocketAddr, path::Path, sync::Arc, time::Duration};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    time::timeout,
};

/// The maximum number of request header bytes to read before responding with an error.
const HEAD_MAX: usize = 64 * 1024;
/// How long a manager that has not completed a handshake may take to accept a connection.
const PROBE_TIMEOUT: Duration = Duration::from_millis(300);
/// How long the manager of a server that has just been demoted may take to release the socket.
const BIND_TIMEOUT: Duration = Duration::from_secs(60);

/// Relays each connection from a root-only socket to the first manager of the current route that answers, until the scope stops.
/// The manager sees this server as the caller ([`crate::identity::Principal::Server`]). If no manager is reachable, the response
/// is 503 with the reason.
pub async fn tunnel(
    path: &Path,
    route: impl Fn() -> Route + Send + Sync,
    identity: impl Into<LiveIdentity>,
    scope: Scope,
) -> Result<()> {
    let socket = bind_unix_when_released(path, BIND_TIMEOUT).await?;
    let identity: LiveIdentity = identity.into();
    accept(|| socket.accept(), &scope, |caller, place| relay(caller, route(), identity.clone(), place)).await
}

async fn relay(caller: Connection, route: Route, identity: LiveIdentity, _permit: ConnectionPermit) {
    match connect(&route.addresses, &identity).await {
        Ok((address, onward)) => {
            // A follower passes requests on to the next leader, so a connection to one stays open.
            let replaced = route.replaced.filter(|_| route.addresses.first() == Some(&address)).unwrap_or_default();
            replaced.run_until_cancelled(copy_duplex(caller, onward)).await;
        }
        Err(error) => respond_with_error(caller, &error).await,
    }
}

async fn connect(addresses: &[SocketAddr], identity: &LiveIdentity) -> Result<(SocketAddr, Connection)> {
    let remotes =
        addresses.iter().map(|address| Remote::manager(*address, identity, None, Arc::default())).collect::<Result<Vec<_>>>()?;
    let error = match connect_any(remotes.iter().collect()).await {
        Ok(connected) => return Ok(connected),
        Err(error) => error,
    };
    if let [only] = addresses {
        return Err(outage::explain(&only.to_string(), error));
    }
    // A manager that is short of CPU misses the handshake, but its kernel still accepts the connection.
    let probes: Vec<_> = addresses.iter().map(|address| timeout(PROBE_TIMEOUT, crate::transport::connect(*address))).collect();
    let error = Error { details: error.details, ..outage::managers_down() };
    if futures_util::future::join_all(probes).await.iter().any(|probe| matches!(probe, Ok(Ok(_)))) {
        return Err(error);
    }
    Err(error.hint(
        "start their machines, or check the network and `systemctl status roost` there; \
         if most of them are lost, run this on one that is left: roost cluster recover",
    ))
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
