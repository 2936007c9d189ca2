//! Continues the stored upgrade of Roost itself.

use api::cluster::upgrade::UpgradeMode;
use base::supervise::Scope;
use cluster::{CachedState, Cluster};
use service::infrastructure::{agents::Agents, cluster_upgrade::ClusterUpgrades, managers::Managers};
use std::time::Duration;
use tokio::time::timeout;

/// The time between passes while the upgrade waits for offline servers or for its confirmation.
const IDLE_PERIOD: Duration = Duration::from_secs(3);
/// The time between passes while servers change their binary.
const BUSY_PERIOD: Duration = Duration::from_millis(250);

/// Starts the loop.
pub fn start(scope: &Scope, cluster: &Cluster, agents: &Agents, managers: &Managers) {
    let (upgrades, cluster) = (ClusterUpgrades::new(cluster, agents, managers), cluster.clone());
    scope.component("cluster upgrade", async move {
        let mut logged = None;
        loop {
            let before = cluster.cached().upgrade;
            let is_open = before.as_ref().is_some_and(|last| last.finished.is_none() || last.mode == UpgradeMode::Unconfirmed);
            let outcome = upgrades.advance().await;
            if let Err(error) = &outcome
                && logged.replace(error.clone()).as_ref() != Some(error)
            {
                tracing::warn!(%error, "the upgrade cannot continue yet");
            }
            let changed = cluster.wait_for(|cached: &CachedState| (cached.upgrade != before).then_some(()));
            match outcome {
                Ok(false) if !is_open => changed.await,
                Ok(false) => timeout(IDLE_PERIOD, changed).await.unwrap_or_default(),
                _ => timeout(BUSY_PERIOD, changed).await.unwrap_or_default(),
            }
        }
    });
}
