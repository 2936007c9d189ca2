//! Measures the volumes of a snapshot, so that retention can detect when one loses its data.

use model::{
    Bytes,
    backup::{VolumeStats, contents},
};
use std::{collections::BTreeMap, path::Path, time::UNIX_EPOCH};
use treesync::Manifest;

/// The number of bytes of a volume manifest's digest that are kept in a snapshot tag.
const DIGEST_BYTES: usize = 8;

/// Derives each volume's statistics from the snapshot's manifests, which every Roost release writes.
pub fn from_manifests(contents: &contents::Contents, items: &BTreeMap<String, Manifest>) -> Vec<VolumeStats> {
    let stats = |name: &String| {
        let manifest = items.get(&contents::volume(name))?;
        Some(VolumeStats {
            name: name.clone(),
            size: Bytes(manifest.bytes),
            digest: manifest.digest.iter().take(DIGEST_BYTES).map(|byte| format!("{byte:02x}")).collect(),
            record: contents.records.get(name).copied(),
            ..VolumeStats::default()
        })
    };
    contents.volumes.iter().filter_map(stats).collect()
}

/// The birth time of a directory in nanoseconds, if its file system keeps one.
pub fn birth_time(directory: &Path) -> Option<u64> {
    let since_epoch = directory.metadata().ok()?.created().ok()?.duration_since(UNIX_EPOCH).ok()?;
    u64::try_from(since_epoch.as_nanos()).ok().filter(|nanos| *nanos > 0)
}
