//! Judges the trials of guarded upgrades once a second, while an upgrade is in progress.

use base::supervise::Scope;
use cluster::Cluster;
use service::workloads::{jobs::guard, traffic::Traffic};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

pub fn start(scope: &Scope, cluster: &Cluster, traffic: &Traffic) {
    let (cluster, traffic) = (cluster.clone(), traffic.clone());
    scope.component("guards", async move {
        loop {
            cluster.wait_for(|cached| guard::may_have_trials(cached).then_some(())).await;
            tokio::time::sleep(INTERVAL).await;
            if let Err(error) = guard::judge_trials(&cluster, &traffic).await {
                tracing::warn!(%error, "cannot store the verdict of a guard");
            }
        }
    });
}
