//! Names claims, PersistentVolumes and their namespaces.

use crate::kubernetes::manifests::stored::ManifestId;
use api::{
    ClusterState, Result,
    project::{self, ProjectId},
};
use kubemap::status::Snapshot;
use kubeobject::Kind;

pub fn snapshot(state: &ClusterState, project: ProjectId) -> Snapshot<'_> {
    let namespace = state.projects.name_of(project).unwrap_or(project::DEFAULT);
    Snapshot { state, project, namespace, now: cluster::clock::now() }
}

pub fn claim_id(project: ProjectId, name: &str) -> Result<ManifestId> {
    ManifestId::new(project, Kind::PersistentVolumeClaim, name)
}

pub fn volume_id(name: &str) -> Result<ManifestId> {
    ManifestId::new(ProjectId::DEFAULT, Kind::PersistentVolume, name)
}
