//! Polls the repositories that applications follow, and removes the previews and repositories of deleted applications.

use base::supervise::Scope;
use cluster::Cluster;
use service::deployments::autopilot::Autopilot;
use std::time::Duration;

/// The longest time between two passes. A change of any stack triggers a pass earlier.
const PERIOD: Duration = Duration::from_secs(86_400);

pub fn start(scope: &Scope, cluster: &Cluster, applications: Autopilot) {
    let cluster = cluster.clone();
    scope.component("git", async move {
        cluster.wait_for_reports().await;
        loop {
            let (stacks, wait) = (cluster.cached().stacks, applications.start_due());
            tokio::select! {
                biased;
                () = applications.woken() => {}
                () = cluster.wait_for(|cached| (!cached.stacks.ptr_eq(&stacks)).then_some(())) => {}
                () = tokio::time::sleep(wait.unwrap_or(PERIOD)) => {}
            }
        }
    });
}
