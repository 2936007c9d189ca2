//! Serves the stored Ingresses once a web server exists for them, or their project has been given their host names.

use api::{
    ClusterState,
    project::ProjectId,
    resource::{Kind, Manifest},
};
use base::supervise::Scope;
use cluster::Cluster;
use service::kubernetes::manifests::Manifests;
use std::time::Duration;

const MIN_INTERVAL: Duration = Duration::from_millis(500);
/// The longest time between two looks at the state, and the delay after a failure.
const PERIOD: Duration = Duration::from_secs(10);

pub fn start(scope: &Scope, cluster: &Cluster, manifests: &Manifests) {
    let (cluster, manifests) = (cluster.clone(), manifests.clone());
    scope.component("ingresses", async move {
        let mut updates = cluster.subscribe();
        let mut served = None;
        loop {
            let current = Some(inputs(&updates.borrow_and_update().state));
            if current != served {
                if let Err(error) = manifests.serve_ingresses().await {
                    tracing::warn!(%error, "cannot update the sites of Ingresses yet");
                    tokio::time::sleep(PERIOD).await;
                    continue;
                }
                served = current;
            }
            tokio::time::sleep(MIN_INTERVAL).await;
            let _ = tokio::time::timeout(PERIOD, updates.changed()).await;
        }
    });
}

/// Returns the projects, and the time of the last change of each web server and IngressClass.
fn inputs(state: &ClusterState) -> (api::project::Projects, Vec<api::Timestamp>) {
    let classes = Manifest::all(state, ProjectId::DEFAULT, "IngressClass").map(|(record, _)| record.changed);
    (state.projects.clone(), state.records.of_kind(Kind::Webserver).map(|record| record.changed).chain(classes).collect())
}
