//! The key-value store for the cluster state, with revisions, guarded commits and watches. All implementations must pass the
//! [`conformance`] suite.
//!
//! A store maps keys to bytes and has a single [`Revision`], which every commit raises by exactly one. A client reads at a
//! revision, decides, and commits with [`Guard`]s on the keys that it read. The commit is rejected if any of them has changed.
//!
//! Leadership is a key too. The leader guards each commit with the revision at which it wrote that key, so a deposed leader
//! cannot commit anything (fencing).
//!
//! * [`memory`]: not persistent, for tests and simulation.
//! * [`embedded`]: a durable store in one file, for a single manager.
//! * [`etcd`]: a replicated store, for several managers.
//! * [`dump`]: a copy of a store, for moving between the two and for reading without a quorum.
//!
//! *Invariant:* the store handles only keys and bytes. Values are never interpreted and never logged.

mod change_log;
mod commit;
pub mod conformance;
pub mod dump;
pub mod embedded;
mod error;
pub mod etcd;
mod limits;
pub mod memory;
mod replica;
mod revision;
mod watch;

pub use commit::{Commit, Entry, Guard, Write};
pub use error::{Result, StoreError};
pub use futures_util::future::BoxFuture;
pub use limits::{MAX_COMMIT_BYTES, MAX_GUARDS, MAX_KEY, MAX_VALUE, MAX_WRITES};
pub use replica::{Member, MemberChange, Replica, ReplicaStatus};
pub use revision::{KeyState, Revision};
pub use watch::{Event, Watch};

/// The interface of a store. It is object-safe, and is shared as `Arc<dyn Store>`.
///
/// Every implementation has these properties, which [`conformance`] tests:
///
/// * An acknowledged commit is visible to every later read.
/// * Each commit raises the revision by exactly one.
/// * A commit is applied completely or not at all.
/// * A watcher receives every change once and in order, or receives [`Event::StartOver`].
pub trait Store: Send + Sync {
    /// Returns all entries whose key starts with `prefix`, ordered by key, and the revision at which they were read. The prefix
    /// is plain text: `job/` does not match `jobs/x`, `job` does, and `""` matches every key.
    fn read(&self, prefix: &str) -> BoxFuture<'_, Result<(Revision, Vec<Entry>)>>;

    /// Returns a key's entry, or `None` if the key does not exist.
    fn get(&self, key: &str) -> BoxFuture<'_, Result<Option<Entry>>>;

    /// Applies all writes if all guards hold, and otherwise none. Returns the commit's revision once it is durable.
    ///
    /// The outcome is unknown if the future is dropped early or fails with [`StoreError::Io`], [`StoreError::Unavailable`] or
    /// [`StoreError::Full`]. Concurrent commits may be applied in any order.
    fn commit(&self, commit: Commit) -> BoxFuture<'_, Result<Revision>>;

    /// Watches the keys that start with `prefix` for changes after revision `from`. The first event is [`Event::StartOver`] if
    /// `from` is 0, is older than the retained changes, or is newer than this store's revision. A newer revision must have come
    /// from another store.
    fn watch(&self, prefix: &str, from: Revision) -> BoxFuture<'_, Result<Watch>>;
}
