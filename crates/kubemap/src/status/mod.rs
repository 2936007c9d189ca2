//! Derives what Kubernetes clients see from the cluster state: the status of stored manifests, and the objects that Kubernetes'
//! controllers would create for them.

mod batch;
mod budgets;
mod cluster;
mod controllers;
mod document;
mod load;
mod marks;
mod native;
mod network;
mod pod_object;
mod pod_status;
mod pods;
mod quota;
mod revisions;
mod snapshot;
mod storage;
mod stored;
mod terminating;
#[cfg(test)]
mod tests;
mod workload;

use api::collections::Order as _;
use kubeobject::Kind;
use serde_json::{Value, json};

pub use budgets::eviction_obstacle;
pub use document::{Item, time};
pub use load::with_load;
pub use marks::{RetainedClaim, count_pod_deletion};
pub use pods::{PodRef, find_pod, pod_name};
pub use snapshot::Snapshot;
pub use storage::claims_to_retain;
pub use stored::current;
pub use terminating::Terminating;

use snapshot::Stored;
use workload::Workload;

/// Returns the objects of a kind, ordered by name. A kind without namespaces ignores the snapshot's project. A stored object
/// hides a derived one with the same name.
pub fn list(snapshot: Snapshot<'_>, kind: Kind) -> Vec<Item<'_>> {
    let mut items: Vec<_> = match kind {
        Kind::Pod => pods::all(snapshot).into_iter().map(pod_object::item).collect(),
        Kind::Namespace => cluster::namespaces(snapshot),
        _ if kind.pod_template().is_some() => {
            Workload::all(snapshot).into_iter().filter(|workload| workload.kind == kind).map(workload_item).collect()
        }
        _ => snapshot.manifests(kind).map(|one| stored::item(snapshot, one, status(snapshot, one))).collect(),
    };
    items.extend(derived(snapshot, kind));
    items.order_by(|a, b| a.name.cmp(&b.name));
    items.dedup_by(|a, b| a.name == b.name);
    items
}

fn workload_item(workload: Workload<'_>) -> Item<'_> {
    let status = match workload.kind {
        Kind::Job => batch::job(&workload),
        Kind::CronJob => batch::cron_job(&workload),
        _ => controllers::status(&workload),
    };
    match workload.stored.filter(|one| one.kind == workload.kind) {
        Some(one) => stored::item(workload.snapshot, one, status),
        None => native::item(workload, status),
    }
}

/// Returns the status of a stored object that is not a workload, or null if its kind has none.
fn status(snapshot: Snapshot<'_>, stored: Stored<'_>) -> Value {
    match stored.kind {
        Kind::Service => network::service(snapshot, stored),
        Kind::Ingress => network::ingress(snapshot, stored),
        Kind::HorizontalPodAutoscaler => controllers::autoscaler(snapshot, stored),
        Kind::PersistentVolumeClaim if stored.manifest.waiting.is_some() => json!({"phase": "Pending"}),
        Kind::PersistentVolumeClaim => storage::bound(stored.spec()),
        Kind::PersistentVolume => json!({"phase": "Available"}),
        Kind::PodDisruptionBudget => budgets::status(snapshot, stored),
        _ => Value::Null,
    }
}

fn derived(snapshot: Snapshot<'_>, kind: Kind) -> Vec<Item<'_>> {
    match kind {
        Kind::ReplicaSet | Kind::ControllerRevision => revisions::list(snapshot, kind),
        Kind::Node => cluster::nodes(snapshot),
        Kind::ResourceQuota | Kind::LimitRange => quota::item(snapshot, kind).into_iter().collect(),
        Kind::ServiceAccount => vec![cluster::default_account(snapshot)],
        Kind::StorageClass | Kind::IngressClass => vec![cluster::default_class(snapshot, kind)],
        Kind::Endpoints | Kind::EndpointSlice => network::endpoints(snapshot, kind),
        Kind::PersistentVolumeClaim => storage::template_claims(snapshot).into_iter().map(Item::of).collect(),
        Kind::PersistentVolume => storage::volumes(snapshot),
        _ => Vec::new(),
    }
}
