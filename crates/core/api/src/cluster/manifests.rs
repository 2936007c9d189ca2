//! Finds stored Kubernetes objects without visiting those of other kinds or projects.

use std::sync::Arc;

use crate::ClusterState;
use crate::project::{ProjectId, ProjectScope};
use crate::resource::manifest::{CUSTOM_PREFIX, record_prefix};
use crate::resource::{Kind, Manifest, Record};

impl Manifest {
    /// Returns one stored object. The kinds without namespaces are in the default project.
    pub fn find<'a>(state: &'a ClusterState, project: ProjectId, kind: &str, name: &str) -> Option<&'a Self> {
        let record = state.records.get(Kind::Manifest, &Self::record_name(kind, name).ok()?.stored(project).ok()?)?;
        Self::of(record).filter(|manifest| manifest.kind() == kind && manifest.name() == name)
    }

    /// Returns a project's objects of one kind with their records. It visits no others.
    pub fn all<'a>(
        state: &'a ClusterState,
        project: ProjectId,
        kind: &str,
    ) -> impl Iterator<Item = (&'a Record, &'a Self)> + use<'a> {
        let records = state.records.starting_with(Kind::Manifest, project.prefix() + &record_prefix(kind));
        records.filter_map(|record| Some((record.as_ref(), Self::of(record)?)))
    }

    /// Returns a project's records of all built-in kinds, without visiting its custom resources.
    pub fn built_in(state: &ClusterState, project: ProjectId) -> impl Iterator<Item = &Arc<Record>> {
        let records = state.records.in_scope(Kind::Manifest, ProjectScope::One(project));
        records.take_while(|record| !record.name.local().starts_with(CUSTOM_PREFIX))
    }
}
