//! The stamp of this server's disk, and the newest state of the store that the server has seen.
//!
//! *Invariant:* a stamp is on the disk before it is presented. A power cut therefore never looks like a disk that has gone back.

use super::file::{self, LedgerError};
use base::sync::IgnorePoison as _;
use model::cluster::generations::{DiskStamp, StorePosition};
use serde::{Deserialize, Serialize};
use std::{
    path::{Path, PathBuf},
    sync::Mutex,
};

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Saved {
    disk: DiskStamp,
    /// Whether the manager has stored `disk`.
    is_recorded: bool,
    seen: Option<StorePosition>,
}

/// The stamps, with the file that keeps them. The methods that change them block, and only the session calls them.
#[derive(Debug)]
pub struct Stamps {
    path: PathBuf,
    /// A random number that identifies this process.
    pub process: u64,
    saved: Mutex<Option<Saved>>,
}

impl Stamps {
    pub(super) fn open(directory: &Path) -> Result<Self, LedgerError> {
        let path = directory.join("stamps.json");
        Ok(Self { saved: Mutex::new(file::load(&path)?), process: base::env::seed(), path })
    }

    fn saved(&self) -> Option<Saved> {
        self.saved.lock().ignore_poison().clone()
    }

    /// Returns the stamp to present, or `None` if none could be written yet.
    pub fn disk(&self) -> Option<DiskStamp> {
        self.saved().map(|saved| saved.disk)
    }

    pub fn seen(&self) -> Option<StorePosition> {
        self.saved()?.seen
    }

    /// Creates the first stamp, or advances one that the manager has stored. After an error, the present stamp stays in use.
    pub fn advance(&self) -> Result<(), LedgerError> {
        let token = base::env::seed();
        let next = match self.saved() {
            Some(saved) if !saved.is_recorded => return Ok(()),
            Some(saved) => Saved { disk: saved.disk.advanced(token), is_recorded: false, ..saved },
            None => Saved { disk: DiskStamp { identity: token, generation: 1, token }, is_recorded: false, seen: None },
        };
        file::store_durably(&self.path, &next)?;
        *self.saved.lock().ignore_poison() = Some(next);
        Ok(())
    }

    /// Notes that a manager at this position has stored the stamp.
    pub fn record(&self, seen: StorePosition) -> Result<(), LedgerError> {
        let Some(saved) = self.saved() else { return Ok(()) };
        let is_new = !saved.is_recorded || saved.seen.is_none_or(|old| old.terms != seen.terms);
        let next = Saved { disk: saved.disk, is_recorded: true, seen: Some(seen) };
        *self.saved.lock().ignore_poison() = Some(next.clone());
        if is_new { file::store_durably(&self.path, &next) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stamp_advances_only_after_the_manager_has_stored_it() {
        let directory = tempfile::tempdir().unwrap();
        let start = || {
            let stamps = Stamps::open(directory.path()).unwrap();
            stamps.advance().unwrap();
            stamps
        };
        let first = start().disk().unwrap();
        assert_eq!(start().disk(), Some(first));
        let seen = StorePosition { terms: vec![4], ..StorePosition::default() };
        start().record(seen.clone()).unwrap();
        let next = start();
        assert_eq!(
            (next.disk().map(|disk| (disk.identity, disk.generation)), next.seen()),
            (Some((first.identity, 2)), Some(seen))
        );
    }
}
