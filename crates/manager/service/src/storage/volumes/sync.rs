//! Sync sessions between the server that holds a volume and another server. Moves and replication both use them.

use super::Volumes;
use crate::infrastructure::agents::{
    self,
    sync_relay::{Relay, Side},
};
use api::{
    Error, Name, Result,
    cluster::{server::Liveness, transfer::TransferProgress},
    path,
    volume::agent_request::SyncRequest,
};
use cluster::CachedState;
use std::time::Duration;
use tokio::time::timeout;

/// How long a server must be lost before its session ends. A busy server may appear lost for a moment.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(2);

impl Volumes {
    /// Opens a session from a server to the target of `order`.
    pub async fn open_sync<F: FnMut(TransferProgress)>(&self, from: &Name, order: &SyncRequest, report: F) -> Result<Relay<F>> {
        Relay::open(self.connect(from, "send", order).await?, self.connect(&order.to, "receive", order).await?, report).await
    }

    async fn connect(&self, server: &Name, verb: &str, order: &SyncRequest) -> Result<Side> {
        let agent = self.agents.of(&self.cluster.state(), server)?;
        let stream = agent.upgrade(&format!("{}:{verb}", path::VOLUMES), order).await;
        Ok(Side::new(server, stream.map_err(|error| agents::with_server_name(server, error))?))
    }

    /// Waits until one of the two servers of a session is lost, and returns the error that ends the session.
    pub async fn wait_until_lost(&self, servers: [&Name; 2]) -> Error {
        let lost = |cached: &CachedState| servers.into_iter().find(|server| cached.state.liveness(server) == Liveness::Lost);
        loop {
            self.cluster.wait_for(lost).await;
            let _ = timeout(SILENCE_TIMEOUT, self.cluster.wait_for(|cached| lost(cached).is_none().then_some(()))).await;
            if let Some(server) = lost(&self.cluster.cached()) {
                return Error::unreachable(format!("server {server} does not answer"));
            }
        }
    }
}
