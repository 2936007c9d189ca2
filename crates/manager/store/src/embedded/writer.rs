//! The embedded store's writer thread, which commits each batch of queued commits in one transaction.

use super::{
    SharedState,
    file::{self, ENTRIES, NUMBERS, REVISION},
};
use crate::{
    Entry, Result, Revision, StoreError,
    change_log::{Change, ChangeLog},
    commit::Prepared,
};
use redb::{Database, ReadableTable, Table};
use std::{
    sync::Arc,
    thread::{Builder, JoinHandle},
};
use tokio::sync::{mpsc, oneshot};

/// The maximum number of commits in one transaction. It is large enough to share the cost of a flush, and small enough that the
/// first commit does not wait long.
const MAX_BATCH: usize = 256;
/// The size in bytes (16 MiB) at which a transaction accepts no further commits.
const MAX_BATCH_BYTES: usize = 16 << 20;

/// A commit in the writer's queue.
pub(super) struct Queued {
    pub(super) commit: Prepared,
    /// The channel for the commit's result. The commit is applied even if the receiver has been dropped.
    pub(super) reply: oneshot::Sender<Result<Revision>>,
}

/// Starts the writer thread. It exits when all senders are dropped and the queue is empty.
pub(super) fn start(shared: Arc<SharedState>, queue: mpsc::Receiver<Queued>) -> Result<JoinHandle<()>> {
    let path = shared.path.clone();
    let thread = Builder::new().name("store-writer".to_owned()).spawn(move || write_all(&shared, queue));
    thread.map_err(|e| StoreError::Io { path, cause: format!("cannot start the writer thread: {e}") })
}

/// A guard that closes the change log however the writer exits, so that no watcher waits for ever.
struct CloseOnDrop<'a>(&'a ChangeLog);

impl Drop for CloseOnDrop<'_> {
    fn drop(&mut self) {
        self.0.close();
    }
}

fn write_all(shared: &SharedState, mut queue: mpsc::Receiver<Queued>) {
    let _close = CloseOnDrop(&shared.log);
    while let Some(first) = queue.blocking_recv() {
        let (commits, replies): (Vec<_>, Vec<_>) =
            collect_batch(first, &mut queue).into_iter().map(|q| (q.commit, q.reply)).unzip();
        match write(&shared.database, commits) {
            Ok(outcomes) => publish_results(&shared.log, outcomes, replies),
            Err(e) => {
                let error = shared.io_error(e);
                tracing::error!(%error, commits = replies.len(), "commits failed");
                replies.into_iter().for_each(|reply| drop(reply.send(Err(error.clone()))));
                // The database cannot even be read until it is reopened. End the writer thread, so that callers see a closed
                // store.
                return;
            }
        }
    }
}

/// Collects `first` and the commits that are already queued into a batch, up to the batch limits.
fn collect_batch(first: Queued, queue: &mut mpsc::Receiver<Queued>) -> Vec<Queued> {
    let mut bytes = first.commit.bytes;
    let mut batch = vec![first];
    while batch.len() < MAX_BATCH && bytes < MAX_BATCH_BYTES {
        let Ok(next) = queue.try_recv() else { break };
        bytes += next.commit.bytes;
        batch.push(next);
    }
    batch
}

/// Adds each change to the change log and then replies to its client, so that an acknowledged commit is visible in every watch.
fn publish_results(log: &ChangeLog, outcomes: Vec<Result<Change>>, replies: Vec<oneshot::Sender<Result<Revision>>>) {
    for (outcome, reply) in outcomes.into_iter().zip(replies) {
        let told = outcome.map(|change| {
            let revision = change.revision;
            log.push(change);
            revision
        });
        drop(reply.send(told));
    }
}

/// Writes a batch in one transaction, which is durable on return. The results are in the order of the commits. An outer error
/// applies to the whole batch.
fn write(database: &Database, commits: Vec<Prepared>) -> Result<Vec<Result<Change>>, redb::Error> {
    let transaction = database.begin_write()?;
    let mut outcomes = Vec::with_capacity(commits.len());
    let before;
    let mut revision;
    {
        let mut entries = transaction.open_table(ENTRIES)?;
        let mut numbers = transaction.open_table(NUMBERS)?;
        before = file::number(&numbers, REVISION)?;
        revision = before;
        for commit in commits {
            let outcome = apply(&mut entries, commit, revision + 1)?;
            revision += u64::from(outcome.is_ok());
            outcomes.push(outcome);
        }
        numbers.insert(REVISION, revision)?;
    }
    if revision > before {
        transaction.commit()?;
    } else {
        transaction.abort()?;
    }
    Ok(outcomes)
}

/// Why a commit's guard check did not succeed: a guard does not hold, or the database failed.
enum CheckError {
    Refused(StoreError),
    Failed(redb::Error),
}

impl From<StoreError> for CheckError {
    fn from(error: StoreError) -> Self {
        Self::Refused(error)
    }
}

impl From<redb::StorageError> for CheckError {
    fn from(error: redb::StorageError) -> Self {
        Self::Failed(error.into())
    }
}

/// Applies one commit within the transaction. If a guard does not hold, it writes nothing and returns the inner error.
fn apply(
    entries: &mut Table<'_, &str, (u64, &[u8])>,
    commit: Prepared,
    revision: Revision,
) -> Result<Result<Change>, redb::Error> {
    let last_change = |key: &str| Ok::<_, CheckError>(entries.get(key)?.map_or(0, |found| found.value().0));
    match commit.check(last_change) {
        Ok(()) => {}
        Err(CheckError::Refused(error)) => return Ok(Err(error)),
        Err(CheckError::Failed(error)) => return Err(error),
    }
    let mut change = Change { revision, puts: Vec::new(), deletes: Vec::new() };
    for (key, value) in commit.writes {
        if let Some(value) = value {
            entries.insert(key.as_str(), (revision, value.as_ref()))?;
            change.puts.push(Entry { key, value, revision });
        } else if entries.remove(key.as_str())?.is_some() {
            change.deletes.push(key);
        }
    }
    Ok(Ok(change))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Commit, KeyState, MAX_VALUE};

    #[test]
    fn each_commit_in_a_batch_sees_the_earlier_ones() {
        let directory = tempfile::tempdir().unwrap();
        let opened = file::open(&directory.path().join("store")).unwrap();
        let batch = [
            Commit::new().if_absent("a").put("a", "1").put("b", "1"),
            Commit::new().if_absent("a").put("a", "2").put("c", "2"),
            Commit::new().if_unchanged("a", 1).delete("b"),
            Commit::new().if_exists("a").if_exists("b").delete("a"),
            Commit::new().if_absent("b").if_unchanged("a", 1).put("a", "3"),
        ];
        let outcomes = write(&opened.database, batch.map(|c| c.prepare().unwrap()).into()).unwrap();
        let revisions: Vec<_> = outcomes.into_iter().map(|outcome| outcome.map(|change| change.revision)).collect();
        let refused = |key: &str, expected, found| Err(StoreError::Refused { key: key.to_owned(), expected, found });
        let expected = [
            Ok(1),
            refused("a", KeyState::Absent, KeyState::At(1)),
            Ok(2),
            refused("b", KeyState::Present, KeyState::Absent),
            Ok(3),
        ];
        assert_eq!(revisions, expected);
        let (revision, entries) = file::read_prefix(&opened.database, "").unwrap();
        let found: Vec<_> = entries.iter().map(|e| (e.key.as_str(), e.value.as_ref(), e.revision)).collect();
        assert_eq!((revision, found), (3, vec![("a", &b"3"[..], 3)]));
    }

    fn queued(commit: Commit) -> Queued {
        Queued { commit: commit.prepare().unwrap(), reply: oneshot::channel().0 }
    }

    #[test]
    fn a_batch_is_bounded_in_number_and_in_bytes() {
        let (send, mut queue) = mpsc::channel(MAX_BATCH + 10);
        for _ in 0..MAX_BATCH + 10 {
            send.try_send(queued(Commit::new())).map_err(|_| "full").unwrap();
        }
        assert_eq!(collect_batch(queued(Commit::new()), &mut queue).len(), MAX_BATCH);
        assert_eq!(collect_batch(queued(Commit::new()), &mut queue).len(), 12);
        for _ in 0..5 {
            send.try_send(queued(Commit::new().put("k", vec![0; MAX_VALUE]))).map_err(|_| "full").unwrap();
        }
        assert_eq!(collect_batch(queued(Commit::new()), &mut queue).len(), 1 + MAX_BATCH_BYTES / MAX_VALUE);
    }
}
