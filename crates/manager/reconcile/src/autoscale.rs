//! Keeps the count of each job that has an autoscaling rule in line with its load.
//!
//! One loop samples and decides once per second, and runs only while a job needs that. The other decides whenever the cluster
//! changes, so that a request for a sleeping job waits for no sample.

use admit::Actor;
use base::{
    reconcile::{self, Outcome},
    supervise::Scope,
};
use cluster::Cluster;
use plan::autoscale::SAMPLE_INTERVAL;
use service::workloads::autoscale::{Autoscalers, needs_samples};
use std::time::Duration;

/// The longest time between two passes without samples. A change in the cluster triggers a pass earlier.
const PERIOD: Duration = Duration::from_secs(86_400);

const ACTOR: Actor = Actor::system("autoscaler");

pub fn start(scope: &Scope, cluster: &Cluster, autoscalers: &Autoscalers) {
    scope.component("autoscaler samples", sample(cluster.clone(), autoscalers.clone()));
    let (cluster, autoscalers) = (cluster.clone(), autoscalers.clone());
    scope.component("autoscaler", async move {
        cluster.wait_for_reports().await;
        reconcile::run(cluster.changed(), PERIOD, || pass(&autoscalers)).await
    });
}

async fn sample(cluster: Cluster, autoscalers: Autoscalers) -> Result<(), String> {
    // Until the servers have reported, no instance appears ready, and all would start a new warm-up.
    cluster.wait_for_reports().await;
    loop {
        cluster.wait_for(|cached| needs_samples(&cached.state).then_some(())).await;
        tokio::time::sleep_until(base::env::next_tick(SAMPLE_INTERVAL.duration())).await;
        autoscalers.sample().await;
        pass(&autoscalers).await;
    }
}

async fn pass(autoscalers: &Autoscalers) -> Outcome {
    match autoscalers.apply(&ACTOR).await {
        Ok(()) => Outcome::Done,
        Err(error) => {
            tracing::warn!(%error, "cannot store the count of an autoscaled job");
            Outcome::Failed
        }
    }
}
