//! The directory of binaries, and the file in it that says which of them runs.
//!
//! The installed binary reads that file however old it is, so fields can only be added, with defaults.

use crate::config::{self, cannot};
use api::{
    Error, Result,
    cluster::upgrade::{Binary, Trial, TrialState},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    fs,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

const FILE: &str = "selection.json";
/// The name of each binary, in a directory that is named after its digest.
pub const PROGRAM: &str = "roost";

/// Which binary this server runs. A server has no selection until its cluster's first upgrade.
#[derive(Serialize, Deserialize)]
pub struct Selection {
    pub installed: Binary,
    pub installed_path: PathBuf,
    pub installed_stamp: Option<String>,
    /// The digest of the binary that was accepted last.
    pub current: String,
    /// The digest of the one before.
    pub previous: String,
    pub trial: Option<(Trial, TrialState)>,
}

impl Selection {
    /// Whether Roost has been installed again since the selection was made. That installation takes precedence.
    pub fn is_superseded(&self) -> bool {
        stamp(&self.installed_path) != self.installed_stamp
    }

    pub fn open_trial(&self) -> Option<&Trial> {
        self.trial.as_ref().filter(|(_, state)| *state == TrialState::Open).map(|(trial, _)| trial)
    }
}

/// Identifies a version of a file without reading it.
pub fn stamp(file: &Path) -> Option<String> {
    fs::metadata(file).ok().map(|found| format!("{} {}.{}", found.len(), found.mtime(), found.mtime_nsec()))
}

/// The directory of binaries.
#[derive(Clone)]
pub struct Directory(pub PathBuf);

impl Default for Directory {
    fn default() -> Self {
        Self(config::state_path("binaries"))
    }
}

impl Directory {
    pub fn selection(&self) -> Option<Selection> {
        read_json(&self.0.join(FILE))
    }

    pub fn save(&self, selection: &Selection) -> Result<()> {
        write_json(&self.0.join(FILE), selection)
    }

    /// Changes the selection under a lock, because the daemon and the agent can both end a trial.
    pub fn update(&self, change: impl FnOnce(&mut Selection)) -> Result<()> {
        let _lock = fs::File::open(&self.0).and_then(|dir| dir.lock().map(|()| dir)).map_err(cannot("lock", &self.0))?;
        let mut selection = self.selection().ok_or_else(|| Error::failed("the selection of the binary cannot be read"))?;
        change(&mut selection);
        self.save(&selection)
    }

    pub fn clear_selection(&self) -> Result<()> {
        fs::remove_file(self.0.join(FILE)).map_err(cannot("change", &self.0))
    }

    /// Returns the path of the binary with this digest.
    pub fn program(&self, selection: &Selection, digest: &str) -> PathBuf {
        if digest == selection.installed.digest { selection.installed_path.clone() } else { self.0.join(digest).join(PROGRAM) }
    }

    /// Whether a canonical path is in this directory.
    pub fn contains(&self, program: &Path) -> bool {
        self.0.canonicalize().is_ok_and(|real| program.starts_with(real))
    }
}

pub fn read_json<T: DeserializeOwned>(file: &Path) -> Option<T> {
    serde_json::from_slice(&fs::read(file).ok()?).ok()
}

pub fn write_json(file: &Path, value: &impl Serialize) -> Result<()> {
    config::write_private(file, &serde_json::to_string(value).map_err(|error| Error::failed(error.to_string()))?)
}
