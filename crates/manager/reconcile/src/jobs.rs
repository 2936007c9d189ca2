//! Starts the scheduled runs that are due, deletes old runs, and restores the settings of jobs that were rolled back.

use admit::Actor;
use base::{
    reconcile::{self, Outcome},
    supervise::Scope,
};
use cluster::Cluster;
use plan::workload::agenda::Agenda;
use service::workloads::jobs::Jobs;
use std::time::Duration;
use tokio::sync::Mutex;

/// The longest time between two passes. A change in the cluster triggers a pass earlier.
const PERIOD: Duration = Duration::from_secs(86_400);
/// The longest wait for a scheduled time. Timers do not notice when the wall clock is set, so it is read again this often.
const CLOCK_CHECK: Duration = Duration::from_secs(10);

const ACTOR: Actor = Actor::system("jobs");

pub fn start(scope: &Scope, cluster: &Cluster, jobs: &Jobs) {
    let (cluster, jobs, agenda) = (cluster.clone(), jobs.clone(), Mutex::default());
    scope.component("jobs", async move {
        // A run is placed where its volumes are, which is known from the servers' reports.
        cluster.wait_for_reports().await;
        reconcile::run(cluster.changed(), PERIOD, || pass(&jobs, &agenda)).await
    });
}

async fn pass(jobs: &Jobs, agenda: &Mutex<Agenda>) -> Outcome {
    let mut agenda = agenda.lock().await;
    match jobs.maintain(&ACTOR, &mut agenda).await {
        Ok(next) => next.map_or(Outcome::Done, |next| Outcome::RequeueAfter(next.duration().min(CLOCK_CHECK))),
        Err(error) => {
            tracing::warn!(%error, "cannot start scheduled runs or delete old ones");
            Outcome::Failed
        }
    }
}
