//! Derives what Kubernetes clients see from the cluster state: the status of stored manifests, and the objects that Kubernetes'
//! controllers would create for them.

mod batch;
mod budgets;
mod cluster;
mod controllers;
mod custom;
pub mod in_cluster;
mod load;
mod native;
mod network;
mod pod_object;
mod pod_status;
mod pods;
mod quota;
mod revisions;
mod roles;
mod storage;
mod stored;
mod terminating;
#[cfg(test)]
mod tests;
mod workload;

use api::collections::Order as _;
use kubeobject::Kind;
use serde_json::Value;

pub use crate::document::{Item, time};
pub use crate::snapshot::Snapshot;
pub use crate::snapshot::marks::{FormerIdentity, count_pod_deletion};
pub use budgets::eviction_obstacle;
pub use custom::CustomObjects;
pub use load::with_load;
pub use pods::{PodRef, find_pod, pod_name};
pub use roles::INACTIVE;
pub use storage::{claim_to_store, volume_to_store};
pub use stored::current;
pub use terminating::Terminating;

use crate::snapshot::Stored;
use workload::Workload;

/// Returns the objects of a kind, ordered by name. A kind without namespaces ignores the snapshot's project. A stored object
/// hides a derived one with the same name.
pub fn list(snapshot: Snapshot<'_>, kind: Kind) -> Vec<Item<'_>> {
    let mut items: Vec<_> = match kind {
        Kind::Custom(_) => CustomObjects::new(snapshot, kind).map(|objects| objects.list()).unwrap_or_default(),
        Kind::Pod => pod_object::items(pods::all(snapshot)),
        Kind::Namespace => cluster::namespaces(snapshot),
        // The Endpoints of a Service with a selector are derived, even if others were stored before it had one.
        Kind::Endpoints => network::endpoints(snapshot, kind).into_iter().chain(stored_items(snapshot, kind)).collect(),
        _ if kubeobject::rbac::is_policy(kind) => roles::items(snapshot, kind),
        _ if kind.pod_template().is_some() => {
            Workload::all(snapshot).into_iter().filter(|workload| workload.kind == kind).map(workload_item).collect()
        }
        _ => stored_items(snapshot, kind).collect(),
    };
    items.extend(derived(snapshot, kind));
    items.extend(in_cluster::item(snapshot, kind));
    items.order_by(|a, b| a.name.cmp(&b.name));
    items.dedup_by(|a, b| a.name == b.name);
    items
}

fn stored_items(snapshot: Snapshot<'_>, kind: Kind) -> impl Iterator<Item = Item<'_>> {
    snapshot.manifests(kind).map(move |one| stored::item(snapshot, one, status(snapshot, one)))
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
        Kind::PersistentVolumeClaim => storage::claim_status(snapshot, stored),
        Kind::PersistentVolume => storage::volume_status(snapshot, stored),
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
        Kind::EndpointSlice => network::endpoints(snapshot, kind),
        Kind::PersistentVolumeClaim => storage::template_claims(snapshot).into_iter().map(Item::of).collect(),
        Kind::PersistentVolume => storage::volumes(snapshot),
        _ => Vec::new(),
    }
}
