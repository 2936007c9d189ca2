//! Lists, shows, stores and deletes every kind of resource in [`api::resource`].

mod kinds;
mod put;
mod request;
#[cfg(test)]
mod tests;
mod versions;

pub(crate) use put::stage_renames;

pub use request::{Prepared, PutOptions, PutRequest};

use crate::{
    discovery::Discovery,
    images::Images,
    infrastructure::fleets::Fleets,
    kubernetes::manifests::Manifests,
    managed::{databases::Databases, managed_services::ManagedServices},
    state::records,
    storage::{backups::Backups, volumes::SharedStorage},
};
use admit::Actor;
use api::{
    ClusterState, Name, Result,
    cluster::{event::EventReason, store_key},
    object::ObjectRef,
    project::{ObjectNames as _, ProjectScope},
    resource::{Kind, Record, RecordView},
    view::ChangeSummary,
};
use cluster::{Cluster, Transaction};
use kinds::Hooks;
use std::sync::Arc;

/// The message of the event for storing a resource.
const PUT_MESSAGE: &str = "made or changed";

/// The handle on the cluster's resources. Cheap to clone.
#[derive(Clone)]
pub struct Resources {
    pub(crate) cluster: Cluster,
    pub(crate) managed: ManagedServices,
    pub(crate) manifests: Manifests,
    pub(crate) databases: Databases,
    pub(crate) storage: SharedStorage,
    pub(crate) fleets: Fleets,
    pub(crate) images: Images,
    pub(crate) backups: Backups,
    pub(crate) discovery: Discovery,
}

/// Identifies a resource by kind and name.
#[derive(Clone, Debug)]
pub struct ResourceId {
    pub kind: Kind,
    pub name: Name,
}

impl ResourceId {
    /// Returns the resource that a request in `scope` means by a name.
    pub fn new(kind: Kind, name: Name, scope: ProjectScope) -> Result<Self> {
        let is_global = Kind::CLUSTER_WIDE.contains(&kind) || Hooks::of(kind).builtin == Some(name.as_str());
        Ok(Self { kind, name: if is_global { name } else { name.qualified(scope)? } })
    }

    fn object(&self) -> ObjectRef {
        ObjectRef::new(self.kind, &self.name)
    }

    fn stored<'a>(&self, state: &'a ClusterState) -> Option<&'a Record> {
        state.records.get(self.kind, &self.name).map(AsRef::as_ref)
    }
}

/// Returns the built-in and the stored resources of one kind, each with its name.
pub fn all(state: &ClusterState, kind: Kind, scope: ProjectScope) -> Vec<(String, Arc<Record>)> {
    let (builtin, stored) = (plan::builtin(state, kind).map(Arc::new), state.records.in_scope(kind, scope));
    let stored = stored.cloned().chain((Hooks::of(kind).shared)(state, scope.project()));
    builtin.into_iter().chain(stored).map(|record| (record.name.to_string(), record)).collect()
}

/// Returns a resource as the API shows it, without its secrets.
pub fn view(state: &ClusterState, record: &Record) -> RecordView {
    let (kind, name) = (record.spec.kind(), &record.name);
    let used_by = plan::resource_users(state, kind, name);
    let given = used_by.iter().filter(|_| Hooks::of(kind).is_delivered);
    RecordView {
        record: crate::kubernetes::manifests::without_cluster_content(state, record.redacted()),
        undelivered: given.flat_map(|user| crate::state::view::undelivered(state, user)).collect(),
        used_by,
        runs: crate::state::view::record_containers(state, record),
        health: plan::storage::shared::health(state, record),
        metadata: state.metadata_of(&ObjectRef::new(kind, name)),
    }
}

/// Like [`view`], without what belongs to projects outside `scope`.
pub fn view_in(state: &ClusterState, record: &Arc<Record>, scope: ProjectScope) -> RecordView {
    let mut shown = view(state, &admit::sites::restricted(record, scope));
    shown.used_by.retain(|user| scope.contains(user.as_str()));
    shown.metadata.take_if(|_| !scope.contains(record.name.as_str()));
    shown
}

impl Resources {
    /// Like [`ResourceId::new`], but the name may also be that of a resource that is shared with the project.
    pub fn identify(&self, kind: Kind, name: Name, scope: ProjectScope) -> Result<ResourceId> {
        let id = ResourceId::new(kind, name, scope)?;
        let shared = (Hooks::of(kind).shared)(&self.cluster.state(), scope.project());
        let found = shared.iter().find(|record| record.name.as_str() == id.name.local());
        Ok(found.map_or(id, |record| ResourceId { kind, name: record.name.clone() }))
    }

    /// Returns the stored or built-in resource with this kind and name.
    pub fn show(&self, id: &ResourceId, scope: ProjectScope) -> Result<RecordView> {
        let state = self.cluster.state();
        Ok(view_in(&state, &records::find(&state, id.kind, &id.name)?, scope))
    }

    /// Deletes a resource that nothing uses. With `force`, a share or pool loses the records of its volumes too.
    pub async fn remove(&self, actor: &Actor, id: &ResourceId, force: bool, dry_run: bool) -> Result<ChangeSummary> {
        self.manifests.with_webhooks(|| self.cluster.transact(actor, dry_run, |txn| self.stage_remove(txn, id, force))).await
    }

    /// Stages what [`Self::remove`] commits.
    pub fn stage_remove(&self, txn: &mut Transaction, id: &ResourceId, force: bool) -> Result<()> {
        (Hooks::of(id.kind).remove)(self, txn, id, force)
    }
}

/// Stages the deletion of a record that nothing uses.
fn remove_record(txn: &mut Transaction, id: &ResourceId, force: bool) -> Result<()> {
    let (state, kind, name, word) = (txn.state(), id.kind, &id.name, id.kind.as_str());
    admit::references::check_not_embedded(&state, kind, name)?;
    admit::manifests::check_not_owned(&state, &id.object())?;
    records::check_removable(&state, txn.actor(), records::find(&state, kind, name)?.as_ref())?;
    txn.note(format!("delete {word} {name}"));
    (Hooks::of(kind).release)(txn, id, force)?;
    txn.event(id.object(), EventReason::Deleted, "deleted");
    txn.delete(store_key::for_resource(kind, name))
}
