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
pub struct Operations(Mutex<BTreeMap<Name, Entry>>);

/// One piece of work.
#[derive(Clone)]
pub struct Entry {
    activity: String,
    repository: String,
    /// Shared by all work on one repository, because restic fails on a lock instead of waiting for it.
    pub repository_lock: Arc<tokio::sync::Mutex<()>>,
    pub cancel: CancellationToken,
}

impl Operations {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Name, Entry>> {
        self.0.lock().ignore_poison()
    }

    pub(super) fn start(&self, name: &Name, repository: &str) -> Result<Entry> {
        let (mut all, repository) = (self.lock(), repository.trim_end_matches('/').to_owned());
        if let Some(Entry { activity, .. }) = all.get(name) {
            return Err(Error::conflict(format!("backup {name} is busy: {activity}"))
                .hint(format!("wait, or: roost backup cancel {name}")));
        }
        let repository_lock = all
            .values()
            .find(|other| other.repository == repository)
            .map(|other| Arc::clone(&other.repository_lock))
            .unwrap_or_default();
        let entry = Entry {
            activity: "waiting for the repository".to_owned(),
            repository,
            repository_lock,
            cancel: CancellationToken::new(),
        };
        all.insert(name.clone(), entry.clone());
        Ok(entry)
    }

    pub(super) fn finish(&self, name: &Name) {
        self.lock().remove(name);
    }

    pub(super) fn set_activity(&self, name: &Name, activity: String) {
        if let Some(entry) = self.lock().get_mut(name) {
            entry.activity = activity;
        }
    }

    /// What a backup is doing.
    pub fn activity(&self, name: &str) -> Option<String> {
        self.lock().get(name).map(|entry| entry.activity.clone())
    }

    /// Interrupts it.
    pub fn cancel(&self, name: &Name) {
        self.lock().get(name).iter().for_each(|entry| entry.cancel.cancel());
    }
}
