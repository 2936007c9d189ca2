//! Starts the operations of the backups that are due, ships the logs of databases, and deletes the statuses of deleted backups.

use base::{
    reconcile::{self, Outcome},
    supervise::Scope,
};
use cluster::Cluster;
use service::storage::backups::Backups;
use std::time::Duration;

/// The longest time between two passes. A change in the store, such as the end of an operation, triggers a pass earlier.
const PERIOD: Duration = Duration::from_secs(86_400);

pub fn start(scope: &Scope, cluster: &Cluster, backups: &Backups) {
    let shipper = backups.clone();
    scope.component("database logs", async move {
        shipper.ship_logs().await;
        Ok(())
    });
    let (cluster, backups) = (cluster.clone(), backups.clone());
    scope.component("backups", async move {
        cluster.wait_for_reports().await;
        if let Err(error) = backups.remove_abandoned_proofs().await {
            tracing::warn!(%error, "cannot remove the containers of an interrupted test restore");
        }
        reconcile::run(cluster.changed(), PERIOD, || pass(&backups)).await
    });
}

async fn pass(backups: &Backups) -> Outcome {
    let started = backups.start_due().await;
    match backups.forget_deleted().await.and(started) {
        Ok(wait) => Outcome::RequeueAfter(wait.unwrap_or(PERIOD)),
        Err(error) => {
            tracing::warn!(%error, "cannot schedule backups");
            Outcome::Failed
        }
    }
}
