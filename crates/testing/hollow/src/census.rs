//! Counts what runs in this process, and keeps the counts in a file. Reading the file costs the manager nothing.
//!
//! Each line has a key and a number. The key `servers` counts the agents that have applied an assignment, and `resolving` those
//! that have resolved a name. `stopped` counts every stop of a running pod. Every other key is a program, and counts the pods
//! that run it.

use base::{supervise::Signal, sync::IgnorePoison as _};
use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

/// The shortest time between two writes of the file.
const WRITE_INTERVAL: Duration = Duration::from_millis(10);

/// The counts of one process. Cheap to clone.
#[derive(Clone, Default)]
pub struct Census {
    counts: Arc<Mutex<BTreeMap<String, i64>>>,
    changed: Signal,
}

impl Census {
    pub fn add(&self, key: &str, change: i64) {
        *self.counts.lock().ignore_poison().entry(key.to_owned()).or_default() += change;
        self.changed.wake();
    }

    /// Replaces the file whenever a count has changed.
    pub async fn publish(self, file: impl AsRef<Path>) -> Result<(), String> {
        let (mut changes, new) = (self.changed.listen(), file.as_ref().with_extension("new"));
        loop {
            let lines: Vec<_> =
                self.counts.lock().ignore_poison().iter().map(|(key, count)| format!("{key} {count}\n")).collect();
            fs::write(&new, lines.concat()).and_then(|()| fs::rename(&new, &file)).map_err(|error| error.to_string())?;
            tokio::time::sleep(WRITE_INTERVAL).await;
            changes.changed().await.map_err(|error| error.to_string())?;
        }
    }
}
