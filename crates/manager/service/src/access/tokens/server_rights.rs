//! Closes the connections that a server has opened as an administrator once it becomes a worker.

use api::Name;
use base::sync::IgnorePoison as _;
use cluster::Cluster;
use std::{collections::BTreeMap, sync::Mutex};
use tokio_util::sync::CancellationToken;

/// The servers that have used administrator's rights, each with the signal that closes those connections.
#[derive(Default)]
pub struct ServerRights(Mutex<BTreeMap<Name, CancellationToken>>);

impl ServerRights {
    /// Returns the signal that a server has become a worker.
    pub fn ended(&self, cluster: &Cluster, server: &Name) -> CancellationToken {
        let ended = self.0.lock().ignore_poison().entry(server.clone()).or_default().clone();
        // The rights may have been taken since the request read them.
        if cluster.state().servers.get(server).is_some_and(|spec| spec.worker) {
            self.close_invalid_connections(cluster);
        }
        ended
    }

    /// Closes the connections of workers, and forgets deleted servers.
    pub fn close_invalid_connections(&self, cluster: &Cluster) {
        let mut all = self.0.lock().ignore_poison();
        if all.is_empty() {
            return;
        }
        let state = cluster.state();
        all.retain(|name, ended| {
            let Some(spec) = state.servers.get(name) else { return false };
            if spec.worker {
                ended.cancel();
            }
            !spec.worker
        });
    }
}
