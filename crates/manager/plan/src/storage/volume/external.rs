//! Decides which servers can mount an external directory, and tells them about it.

use crate::schedule::labels;
use api::{
    ClusterState, Name,
    volume::{
        AssignedVolume, Role,
        external::{EXTERNAL_VOLUMES, ExternalDirectory},
        shared_storage::{AssignedSource, Source},
    },
};
use std::collections::BTreeMap;

/// Returns the servers that a directory's selectors allow, and whose agents can mount it.
pub fn servers(state: &ClusterState, directory: &ExternalDirectory) -> Vec<Name> {
    let able = state.servers.values().filter(|server| server.facts.features.iter().any(|own| own == EXTERNAL_VOLUMES));
    let selectors = &directory.selectors;
    let selected = able.filter(|server| selectors.is_empty() || selectors.iter().any(|one| labels::matches(one, server)));
    selected.map(|server| server.name.clone()).collect()
}

/// Returns a source for each external volume that a server may mount now.
pub(crate) fn assigned_sources<'a>(
    state: &'a ClusterState,
    volumes: &'a BTreeMap<String, AssignedVolume>,
) -> impl Iterator<Item = (Name, AssignedSource)> + 'a {
    volumes.iter().filter(|(_, told)| told.role == Role::Shared).filter_map(|(name, told)| {
        let volume = state.volumes.get(name)?;
        let (source, created) = (Source::External(*volume.external.clone()?), volume.created);
        let assigned =
            AssignedSource { created, changed: created, source, addresses: BTreeMap::new(), volumes: [name.clone()].into() };
        Some((told.storage.source.clone()?, assigned))
    })
}
