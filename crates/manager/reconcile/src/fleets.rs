//! Adds and removes the servers of fleets.

use base::{
    reconcile::{Outcome, run},
    supervise::Scope,
};
use cluster::Cluster;
use service::infrastructure::fleets::Fleets;
use std::time::Duration;

/// The time between two passes in a cluster without fleets. A new fleet starts one at once.
const IDLE_PERIOD: Duration = Duration::from_secs(600);
/// The longest time between two passes over fleets, and so the precision of their delays.
const PERIOD: Duration = Duration::from_millis(750);
/// The shortest pause after a pass, so that a burst of changes causes few decisions.
const PAUSE_MIN: Duration = Duration::from_millis(250);
/// A pass is followed by a pause this many times as long, because its cost grows with the cluster and with the fleets.
const PAUSE_FACTOR: u32 = 10;
/// The longest pause after a pass, which may have spent its time waiting for the store.
const PAUSE_MAX: Duration = Duration::from_secs(5);

pub fn start(scope: &Scope, cluster: &Cluster, fleets: &Fleets) {
    let (cluster, fleets) = (cluster.clone(), fleets.clone());
    scope.component("fleets", async move { run(cluster.changed(), IDLE_PERIOD, || pass(&cluster, &fleets)).await });
}

async fn pass(cluster: &Cluster, fleets: &Fleets) -> Outcome {
    let began = base::env::timer();
    let reconciled = fleets.reconcile().await;
    if cluster.state().fleets.is_empty() {
        return Outcome::Done;
    }
    tokio::time::sleep((began.elapsed() * PAUSE_FACTOR).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    match reconciled {
        Ok(()) => Outcome::RequeueAfter(PERIOD),
        Err(error) => {
            tracing::warn!(%error, "a fleet cannot be changed");
            Outcome::Failed
        }
    }
}
