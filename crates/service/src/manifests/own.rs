//! What belongs to a manifest, and the writes that Roost makes itself.

use super::stored::ManifestId;
use admit::manifests::owner_of;
use api::{
    ClusterState, Name,
    object::{ObjectKind, ObjectRef},
};
use kubeobject::{
    Resource,
    write::{Change, Validation, Write},
};

/// Returns the job that a manifest owns.
pub(super) fn own_job(state: &ClusterState, id: &ManifestId) -> Option<Name> {
    id.job().ok().filter(|job| owner_of(state, &ObjectRef::new(ObjectKind::Job, job)).as_ref() == Some(&id.record))
}

/// Returns a write whose field manager is Roost.
pub(super) fn own_write(resource: &'static Resource, id: &ManifestId, change: Change) -> Write {
    let (name, manager) = (Some(id.name.clone()), "roost".to_owned());
    Write { resource, namespace: None, name, change, manager, force: true, validation: Validation::Strict }
}
