//! The servers on which a volume can be mounted.

use api::{ClusterState, Name, volume::Volume};

/// The servers that reach a volume's data. None: it has no data yet, and any server will do.
pub fn accessible_from(state: &ClusterState, volume: &Volume) -> Option<Vec<Name>> {
    if volume.capabilities().shared {
        return Some(crate::storage::shared::mounting_servers(state, &volume.storage));
    }
    volume.holder.clone().map(|holder| vec![holder])
}
