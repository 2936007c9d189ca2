//! The objects that are not part of the cluster state: events and metrics.

mod events;
mod metrics;

use api::project::ProjectId;
use kubemap::status::{Snapshot, time};
use kubeobject::{Kind, Result};
use serde_json::Value;

use crate::Call;

/// Returns a project's events or pod metrics, or the metrics of all nodes. The result does not depend on the caller's role,
/// because requests share it.
pub async fn list(call: &Call, project: ProjectId, namespace: &str) -> Result<Vec<Value>> {
    let state = call.services.cluster.state();
    let snapshot = Snapshot { state: &state, project, namespace, now: cluster::clock::now() };
    Ok(match call.target.resource.kind {
        Kind::NodeMetrics => metrics::nodes(snapshot),
        Kind::PodMetrics => metrics::pods(&call.services, snapshot).await,
        _ => events::list(&call.services.cluster, snapshot).await,
    })
}
