//! Lets the manager reach a server that accepts no inbound connections. The manager sends a call id, and the agent opens an
//! outbound connection for it.
//!
//! That connection is spliced to the agent's own API port on loopback. The caller uses mTLS through it, as on a direct
//! connection.

use base::supervise::Scope;
use http::Method;
use model::{Error, Result, path::AGENT_CALLS};
use std::{convert::Infallible, net::SocketAddr, time::Duration};
use tokio::{sync::watch, time::timeout};
use wire::client::Client;

/// The timeout for opening a callback connection to the manager. By then, the client that wanted to reach this server has given
/// up.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Opens callback connections at the manager's request.
pub struct Callback {
    /// The address of the agent's own API.
    pub api: SocketAddr,
    /// The task group in which callback connections run, so that they outlast a session with the manager.
    pub scope: Scope,
}

impl Callback {
    /// Waits for the manager's requests to open a connection, while `needed` is true. Returns only with an error, which ends the
    /// session with the manager.
    pub async fn run(&self, manager: &Client, mut needed: watch::Receiver<bool>) -> Result<Infallible> {
        loop {
            let is_needed = *needed.borrow_and_update();
            tokio::select! {
                ended = self.listen(manager), if is_needed => return ended,
                changed = needed.changed() => changed.map_err(|_| Error::unreachable("the session has ended"))?,
            }
        }
    }

    async fn listen(&self, manager: &Client) -> Result<Infallible> {
        let mut calls = manager.lines::<u64>(Method::GET, AGENT_CALLS, None, &[]).await?;
        while let Some(call) = calls.next().await {
            let answering = answer(manager.clone(), call?, self.api);
            self.scope.job(async move {
                if let Err(error) = answering.await {
                    tracing::warn!(%error, "a call of the manager was not answered");
                }
            });
        }
        Err(Error::unreachable("the manager ended the stream of calls"))
    }
}

async fn answer(manager: Client, call: u64, api: SocketAddr) -> Result<()> {
    let stream = timeout(CONNECT_TIMEOUT, manager.upgrade(&format!("{AGENT_CALLS}/{call}"), &())).await;
    let stream = stream.map_err(|_| Error::unreachable("the manager did not take the connection"))??;
    let own = wire::transport::connect(api).await;
    stream.splice(own.map_err(|error| Error::failed(format!("cannot connect to {api}: {error}")))?).await;
    Ok(())
}
