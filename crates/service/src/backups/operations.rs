//! Tracks the backup operations that are running in this process.

use api::{Error, Name, Result};
use base::sync::IgnorePoison as _;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
};
use tokio_util::sync::CancellationToken;

/// The running operations, by backup name.
#[derive(Default)]
pub struct Operations(Mutex<BTreeMap<Name, Entry>>);

/// One running backup operation.
#[derive(Clone)]
pub struct Entry {
    activity: String,
    repository: String,
    /// Serialises all operations on one repository, because restic fails on a lock instead of waiting for it.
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

    /// Returns a description of the backup's current step, or `None` if it is idle.
    pub fn activity(&self, name: &str) -> Option<String> {
        self.lock().get(name).map(|entry| entry.activity.clone())
    }

    /// Cancels the backup's running operation, if there is one.
    pub fn cancel(&self, name: &Name) {
        self.lock().get(name).iter().for_each(|entry| entry.cancel.cancel());
    }
}
