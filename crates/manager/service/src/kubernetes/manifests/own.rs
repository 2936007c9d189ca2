//! What belongs to a manifest, and the writes that Roost makes itself.

use super::stored::ManifestId;
use admit::manifests::owner_of;
use api::{
    ClusterState, Name,
    object::{ObjectKind, ObjectRef},
    project::ProjectId,
};
use kubeobject::{
    Resource,
    write::{Change, Validation, Write},
};

/// Returns all projects. The default one need not be stored.
pub(super) fn projects(state: &ClusterState) -> impl Iterator<Item = ProjectId> {
    state.projects.all().map(|project| project.id).filter(|id| !id.is_default()).chain([ProjectId::DEFAULT])
}

/// Returns the job that a manifest owns.
pub(super) fn own_job(state: &ClusterState, id: &ManifestId) -> Option<Name> {
    id.job().ok().filter(|job| owner_of(state, &ObjectRef::new(ObjectKind::Job, job)).as_ref() == Some(&id.record))
}

/// Returns a write whose field manager is Roost.
pub(super) fn own_write(resource: &'static Resource, id: &ManifestId, change: Change) -> Write {
    let (name, manager) = (Some(id.name.clone()), "roost".to_owned());
    Write {
        resource,
        namespace: None,
        name,
        change,
        manager,
        force: true,
        validation: Validation::Strict,
        definition: None,
        is_status: false,
    }
}
