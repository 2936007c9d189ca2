//! Takes a rotation of the cluster's CA through its phases.

use base::supervise::Scope;
use cluster::{CachedState, Cluster};
use service::infrastructure::managers::Managers;
use std::time::Duration;

/// The pause between two passes.
const PAUSE: Duration = Duration::from_millis(500);

pub fn start(scope: &Scope, cluster: &Cluster, managers: &Managers) {
    let (cluster, managers) = (cluster.clone(), managers.clone());
    scope.component("CA rotation", async move {
        loop {
            cluster.wait_for(|cached: &CachedState| cached.state.membership.rotation.as_ref()?.is_running().then_some(())).await;
            managers.advance_rotation().await;
            tokio::time::sleep(PAUSE).await;
        }
    });
}
