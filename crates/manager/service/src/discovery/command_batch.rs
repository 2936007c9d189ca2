//! A batch (round) of discovery commands. Each command sees the effects of the earlier ones, and all are written together.

use super::{feed::Feed, limits::Usage};
use api::Result;
use cluster::{Cluster, MAX_COMMIT_BYTES, MAX_WRITES, Write, codec::encode};
use discovery::{Batch, Change, Command, Entry, IndexedAnswer, Outcome, State};
use std::collections::BTreeSet;

/// The maximum total size of the keys and values in one commit.
const BYTES_MAX: usize = MAX_COMMIT_BYTES / 2;
/// Like [`BYTES_MAX`], for a replicated store. That takes 8 MiB, including its own overhead for each write.
const REPLICATED_BYTES_MAX: usize = 6 << 20;

/// The discovery state and the changes accumulated while one batch of commands is applied.
pub struct Round {
    state: State,
    /// `None` in the default project, which has no limits.
    usage: Option<Usage>,
    now: u64,
    batches: Vec<Batch>,
    touched: BTreeSet<String>,
}

impl Round {
    /// Starts a batch of commands from `state`. `now` is the time in milliseconds.
    pub fn new(state: &State, usage: Option<Usage>, now: u64) -> Self {
        Self { state: state.clone(), usage, now, batches: Vec::new(), touched: BTreeSet::new() }
    }

    fn apply(&mut self, changes: Vec<Change>) {
        if changes.is_empty() {
            return;
        }
        let index = self.state.index() + 1;
        match &mut self.usage {
            Some(usage) => usage.apply(&mut self.state, index, &changes),
            None => self.state.apply(index, &changes),
        }
        self.touched.extend(changes.iter().map(|change| change.key.clone()));
        self.batches.push(Batch { index, changes, ..Batch::default() });
    }

    /// Applies the changes whose deadlines have passed, such as session expiry.
    pub fn apply_deadlines(&mut self) {
        self.apply(self.state.expire_deadlines(self.now));
    }

    /// Deletes and sets some of the derived entries.
    pub fn update_derived(&mut self, gone: Vec<String>, entries: Vec<Entry>) {
        self.apply(self.state.replace_derived(gone, entries, self.now));
    }

    /// Applies one command and returns its outcome.
    pub fn decide(&mut self, command: &Command) -> Outcome {
        let decided = match &mut self.usage {
            Some(usage) => usage.decide(&self.state, command, self.now),
            None => self.state.decide(command, self.now),
        };
        match decided {
            Ok(decision) => {
                self.apply(decision.changes);
                Outcome::Answered(IndexedAnswer { index: self.state.index(), answer: decision.answer })
            }
            Err(error) => Outcome::Refused(error),
        }
    }

    /// Writes the changes of this batch of commands to the store, under `prefix`.
    pub async fn write(&self, cluster: &Cluster, prefix: &str, before: &State) -> Result<()> {
        commit(cluster, self.writes(prefix, before)?).await
    }

    /// Returns the store writes for this batch of commands. Entries derived from the cluster's containers are not stored, and a
    /// stored entry that such an entry replaces is deleted.
    fn writes(&self, prefix: &str, before: &State) -> Result<Vec<Write>> {
        let stored = self.touched.iter().filter_map(|name| {
            let key = format!("{prefix}{name}");
            match self.state.entry(name).filter(|_| !self.state.is_derived(name)) {
                Some(change) => Some(encode(&change).map(|value| Write::Put { key, value })),
                None if before.entry(name).is_some() && !before.is_derived(name) => Some(Ok(Write::Delete { key })),
                None => None,
            }
        });
        stored.collect()
    }

    /// Publishes the changes of this batch of commands to the feed, and returns the new state and its usage.
    pub fn publish(self, feed: &Feed) -> (State, Option<Usage>) {
        if !self.batches.is_empty() {
            feed.publish(self.state.clone(), self.batches);
        }
        (self.state, self.usage.map(Usage::next_round))
    }
}

/// Writes to the store, in one commit unless that exceeds the store's limits.
pub async fn commit(cluster: &Cluster, writes: Vec<Write>) -> Result<()> {
    let limit = if cluster.replication().is_some() { REPLICATED_BYTES_MAX } else { BYTES_MAX };
    for writes in split_into_commits(writes, limit) {
        cluster.write_bookkeeping(writes, None).await?;
    }
    Ok(())
}

/// Splits writes into as few commits as the store's limits allow. Returns none if there is nothing to write.
fn split_into_commits(writes: Vec<Write>, limit: usize) -> Vec<Vec<Write>> {
    let mut packs: Vec<Vec<Write>> = Vec::new();
    let mut bytes = 0;
    for write in writes {
        let size = match &write {
            Write::Put { key, value } => key.len() + value.len(),
            Write::Delete { key } => key.len(),
        };
        match packs.last_mut() {
            Some(pack) if pack.len() < MAX_WRITES && bytes + size <= limit => pack.push(write),
            _ => {
                packs.push(vec![write]);
                bytes = 0;
            }
        }
        bytes += size;
    }
    packs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_values_count_towards_the_size_of_a_commit() {
        let (put, delete) = (Write::Put { key: "ab".to_owned(), value: "cde".into() }, Write::Delete { key: "f".to_owned() });
        let commits = split_into_commits(vec![put.clone(), put, delete], 10);
        assert_eq!(commits.iter().map(Vec::len).collect::<Vec<_>>(), [2, 1]);
    }
}
