//! The servers on which a volume can be mounted.

use api::{Name, Snapshot, volume::Volume};

/// The servers that reach a volume's data. None: it has no data yet, and any server will do.
pub fn reach(snapshot: &Snapshot, volume: &Volume) -> Option<Vec<Name>> {
    if volume.capabilities().shared {
        return Some(crate::shared::reach(snapshot, &volume.storage));
    }
    volume.holder.clone().map(|holder| vec![holder])
}
