//! The store for a single manager: one file in redb, a pure-Rust database that needs no set-up.
//!
//! One thread does all writes. It makes all queued commits durable together (group commit), so that many clients share the cost
//! of one flush. Each commit is still checked separately, against the state that the previous ones left. Readers never wait for
//! the writer.

mod file;
mod preallocation;
mod writer;

use crate::{BoxFuture, Commit, Entry, Result, Revision, Store, StoreError, Watch, change_log::ChangeLog, watch::Source};
use base::supervise::Scope;
use redb::Database;
use std::{
    path::Path,
    sync::{Arc, Weak},
    thread::JoinHandle,
};
use tokio::sync::{mpsc, oneshot};
use writer::Queued;

/// The newest file format that this version reads and writes. A file in a newer format is rejected. No older format exists yet.
/// Once one does, it is to be converted when the file is opened.
pub const FILE_FORMAT: u64 = 1;
/// The maximum number of commits in the writer's queue. Further commits wait until the queue has space.
pub const MAX_QUEUED: usize = 1_024;

/// A durable store in a file. Reads and watches must run inside a Tokio runtime.
///
/// Dropping the store waits for the queued commits, ends its watches and closes the file.
pub struct Embedded {
    shared: Arc<SharedState>,
    history: u64,
    /// The queue to the writer thread. It is `None` only while the store is being dropped.
    queue: Option<mpsc::Sender<Queued>>,
    writer: Option<JoinHandle<()>>,
}

/// The state that readers, watchers and the writer thread share.
struct SharedState {
    database: Database,
    path: String,
    log: Arc<ChangeLog>,
}

impl SharedState {
    fn io_error(&self, error: impl Into<redb::Error>) -> StoreError {
        StoreError::Io { path: self.path.clone(), cause: error.into().to_string() }
    }

    async fn blocking<T: Send + 'static>(
        self: Arc<Self>,
        work: impl FnOnce(&Database) -> Result<T, redb::Error> + Send + 'static,
    ) -> Result<T> {
        Scope::blocking(move || work(&self.database).map_err(|e| self.io_error(e))).await.map_err(|_| StoreError::Closed)?
    }
}

impl Source for SharedState {
    fn read_all(self: Arc<Self>, prefix: String) -> BoxFuture<'static, Result<(Revision, Vec<Entry>)>> {
        Box::pin(self.blocking(move |database| file::read_prefix(database, &prefix)))
    }
}

impl Embedded {
    /// Opens the store in this file, or creates it with access for its owner only. The file's directory must exist.
    ///
    /// Fails with [`StoreError::Format`] if a newer version wrote the file. Fails with [`StoreError::Io`] if another process has
    /// it open, if it is not a store, or if the disk fails.
    pub fn open(path: &Path) -> Result<Self> {
        Self::open_after(path, 0)
    }

    /// Like [`Self::open`], but every later commit has a revision above `revision`. A store that replaces another one uses this
    /// to avoid the other's revisions.
    pub fn open_after(path: &Path, revision: Revision) -> Result<Self> {
        let mut opened = file::open(path)?;
        let failed = |error: redb::Error| StoreError::Io { path: path.display().to_string(), cause: error.to_string() };
        opened.skip_to(revision).map_err(failed)?;
        let log = Arc::new(ChangeLog::new(opened.revision));
        let shared = Arc::new(SharedState { database: opened.database, path: path.display().to_string(), log });
        let (queue, queued) = mpsc::channel(MAX_QUEUED);
        let writer = writer::start(Arc::clone(&shared), queued)?;
        Ok(Self { shared, history: opened.history, queue: Some(queue), writer: Some(writer) })
    }

    /// Returns the random id that this store got when it was created. Revisions of stores with different ids are not comparable.
    pub const fn history_id(&self) -> u64 {
        self.history
    }

    async fn enqueue(&self, commit: Commit) -> Result<Revision> {
        let prepared = commit.prepare()?;
        let (reply, answer) = oneshot::channel();
        let queue = self.queue.as_ref().ok_or(StoreError::Closed)?;
        queue.send(Queued { commit: prepared, reply }).await.map_err(|_| StoreError::Closed)?;
        answer.await.map_err(|_| StoreError::Closed)?
    }
}

impl Store for Embedded {
    fn read(&self, prefix: &str) -> BoxFuture<'_, Result<(Revision, Vec<Entry>)>> {
        Arc::clone(&self.shared).read_all(prefix.to_owned())
    }

    fn get(&self, key: &str) -> BoxFuture<'_, Result<Option<Entry>>> {
        let key = key.to_owned();
        Box::pin(Arc::clone(&self.shared).blocking(move |database| file::get(database, key)))
    }

    fn commit(&self, commit: Commit) -> BoxFuture<'_, Result<Revision>> {
        Box::pin(self.enqueue(commit))
    }

    fn watch(&self, prefix: &str, from: Revision) -> BoxFuture<'_, Result<Watch>> {
        let prefix = prefix.to_owned();
        Box::pin(async move {
            // Use the file's revision, not the change log's, because a reader may have seen a commit that is not in the log yet.
            let revision = Arc::clone(&self.shared).blocking(file::revision).await?;
            let source: Weak<SharedState> = Arc::downgrade(&self.shared);
            Ok(Watch::new(&prefix, (from > 0 && from <= revision).then_some(from), &self.shared.log, source))
        })
    }
}

impl Drop for Embedded {
    fn drop(&mut self) {
        // Without senders, the writer exits once the queue is empty. A panic of the writer is ignored here, because its clients
        // have already received errors.
        self.queue = None;
        if let Some(writer) = self.writer.take() {
            let _ = writer.join();
        }
    }
}

#[cfg(test)]
mod tests;
