//! The manager's in-memory state of volumes. It is lost when the manager restarts.

use api::{cluster::transfer::TransferProgress, problem::Problem, volume::lease::TakeoverTimer};
use base::sync::IgnorePoison as _;
use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard},
};

/// The in-memory state of all volumes, by name.
#[derive(Default)]
pub struct VolumeTracker(Mutex<BTreeMap<String, TrackedVolume>>);

/// The in-memory state of one volume.
#[derive(Default)]
pub struct TrackedVolume {
    /// The volume's epoch, and the time until which the server that holds the volume in that epoch may have a valid lease.
    pub lease: Option<(u64, TakeoverTimer)>,
    pub progress: Option<TransferProgress>,
    /// The current error of each failing task, keyed by task.
    pub errors: BTreeMap<String, Problem>,
}

impl VolumeTracker {
    pub fn lock(&self) -> MutexGuard<'_, BTreeMap<String, TrackedVolume>> {
        self.0.lock().ignore_poison()
    }

    pub fn with_entry<T>(&self, name: &str, work: impl FnOnce(&mut TrackedVolume) -> T) -> T {
        work(self.lock().entry(name.to_owned()).or_default())
    }

    pub fn errors(&self, name: &str) -> Vec<Problem> {
        self.lock().get(name).into_iter().flat_map(|notes| notes.errors.values().cloned()).collect()
    }
}
