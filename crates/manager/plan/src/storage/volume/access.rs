//! Determines the servers on which a volume can be mounted.

use api::{ClusterState, Name, volume::Volume};

/// Returns the servers that can access a volume's data. `None` means that the volume has no data yet, so any server can be used.
pub fn accessible_from(state: &ClusterState, volume: &Volume) -> Option<Vec<Name>> {
    if let Some(directory) = volume.external.as_ref() {
        return Some(volume.holder.clone().map_or_else(|| super::external::servers(state, directory), |holder| vec![holder]));
    }
    if volume.capabilities().shared {
        return Some(crate::storage::shared::mounting_servers(state, &volume.storage));
    }
    volume.holder.clone().map(|holder| vec![holder])
}
