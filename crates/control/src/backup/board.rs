//! The work that is under way in this process.

use api::{Error, Name, Result};
use base::sync::IgnorePoison as _;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
};
use tokio_util::sync::CancellationToken;

/// By the backup's name.
#[derive(Default)]
pub struct Board(Mutex<BTreeMap<Name, Entry>>);

/// One piece of work.
#[derive(Clone)]
pub struct Entry {
    activity: String,
    repository: String,
    /// Shared by all work on one repository, because restic fails on a lock instead of waiting for it.
    pub turn: Arc<tokio::sync::Mutex<()>>,
    pub cancel: CancellationToken,
}

impl Board {
    fn all(&self) -> MutexGuard<'_, BTreeMap<Name, Entry>> {
        self.0.lock().ignore_poison()
    }

    pub(super) fn begin(&self, name: &Name, repository: &str) -> Result<Entry> {
        let (mut all, repository) = (self.all(), repository.trim_end_matches('/').to_owned());
        if let Some(Entry { activity, .. }) = all.get(name) {
            return Err(Error::conflict(format!("backup {name} is busy: {activity}"))
                .hint(format!("wait, or: roost backup cancel {name}")));
        }
        let turn =
            all.values().find(|other| other.repository == repository).map(|other| Arc::clone(&other.turn)).unwrap_or_default();
        let entry =
            Entry { activity: "waiting for the repository".to_owned(), repository, turn, cancel: CancellationToken::new() };
        all.insert(name.clone(), entry.clone());
        Ok(entry)
    }

    pub(super) fn end(&self, name: &Name) {
        self.all().remove(name);
    }

    pub(super) fn say(&self, name: &Name, activity: String) {
        if let Some(entry) = self.all().get_mut(name) {
            entry.activity = activity;
        }
    }

    /// What a backup is doing.
    pub fn activity(&self, name: &str) -> Option<String> {
        self.all().get(name).map(|entry| entry.activity.clone())
    }

    /// Interrupts it.
    pub fn cancel(&self, name: &Name) {
        self.all().get(name).iter().for_each(|entry| entry.cancel.cancel());
    }
}
