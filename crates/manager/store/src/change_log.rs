//! An in-memory log of recent changes for watchers. It is bounded, so a watcher that falls too far behind has to read all entries
//! again.

use crate::{Entry, Revision};
use base::sync::IgnorePoison as _;
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};
use tokio::sync::watch;

/// The maximum number of retained changes, which covers a few seconds of the busiest cluster.
pub(crate) const MAX_CHANGES: usize = 4_096;
/// The maximum total size of the retained changes, in bytes (8 MiB).
pub(crate) const MAX_BYTES: usize = 8 << 20;
/// How long a change is retained, so that a long-running store stays small. No active watcher lags further behind.
const MAX_AGE: Duration = Duration::from_secs(10);

/// The keys that one commit wrote and deleted, each list ordered by key.
#[derive(Debug)]
pub(crate) struct Change {
    pub(crate) revision: Revision,
    pub(crate) puts: Vec<Entry>,
    pub(crate) deletes: Vec<String>,
}

impl Change {
    fn size(&self) -> usize {
        let puts = self.puts.iter().map(|entry| entry.key.len() + entry.value.len() + size_of::<Entry>());
        let deletes = self.deletes.iter().map(|key| key.len() + size_of::<String>());
        size_of::<Self>() + puts.sum::<usize>() + deletes.sum::<usize>()
    }
}

/// The result of looking up the change that follows a revision.
pub(crate) enum NextChange {
    /// The change with the next revision.
    Change(Arc<Change>),
    /// There is no newer change yet.
    Pending,
    /// The next change has already been dropped from the log.
    Expired,
    /// There is no newer change, and the log is closed.
    Closed,
}

struct Ring {
    /// The retained changes, oldest first, each with the time at which it was added.
    changes: VecDeque<(Instant, Arc<Change>)>,
    /// The revision of the newest dropped change. Every later change is in `changes`, without gaps.
    last_dropped: Revision,
    bytes: usize,
    closed: bool,
}

impl Ring {
    /// Whether the oldest change must be dropped because of its age or the log's size.
    fn is_over_limit(&self, now: Instant) -> bool {
        let old = self.changes.front().is_some_and(|(at, _)| now.saturating_duration_since(*at) > MAX_AGE);
        self.changes.len() > 1 && (old || self.changes.len() > MAX_CHANGES || self.bytes > MAX_BYTES)
    }
}

/// The bounded buffer of recent changes, with a notification for watchers.
pub(crate) struct ChangeLog {
    ring: Mutex<Ring>,
    updated: watch::Sender<()>,
}

impl ChangeLog {
    /// Creates an empty log whose first change will follow `revision`.
    pub(crate) fn new(revision: Revision) -> Self {
        let ring = Ring { changes: VecDeque::new(), last_dropped: revision, bytes: 0, closed: false };
        Self { ring: Mutex::new(ring), updated: watch::Sender::new(()) }
    }

    fn ring(&self) -> MutexGuard<'_, Ring> {
        self.ring.lock().ignore_poison()
    }

    /// Appends the change with the next revision, and drops old ones. The newest change is always kept, whatever its size.
    pub(crate) fn push(&self, change: Change) {
        self.push_at(base::env::instant(), change);
    }

    fn push_at(&self, now: Instant, change: Change) {
        let mut ring = self.ring();
        ring.bytes += change.size();
        ring.changes.push_back((now, Arc::new(change)));
        while ring.is_over_limit(now) {
            if let Some((_, oldest)) = ring.changes.pop_front() {
                ring.bytes -= oldest.size();
                ring.last_dropped = oldest.revision;
            }
        }
        drop(ring);
        self.updated.send_replace(());
    }

    /// Closes the log. Watchers end once they have received the remaining changes.
    pub(crate) fn close(&self) {
        self.ring().closed = true;
        self.updated.send_replace(());
    }

    /// Returns the change that follows `revision`. For a revision that the log has not reached, the result is
    /// [`NextChange::Pending`].
    pub(crate) fn after(&self, revision: Revision) -> NextChange {
        let ring = self.ring();
        let Some(index) = revision.checked_sub(ring.last_dropped) else { return NextChange::Expired };
        match usize::try_from(index).ok().and_then(|index| ring.changes.get(index)) {
            Some((_, change)) => NextChange::Change(Arc::clone(change)),
            None if ring.closed => NextChange::Closed,
            None => NextChange::Pending,
        }
    }

    /// Returns a receiver that is notified when a change is added or the log is closed.
    pub(crate) fn listen(&self) -> watch::Receiver<()> {
        self.updated.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn change(revision: Revision, size: usize) -> Change {
        let entry = Entry { key: "k".to_owned(), value: Bytes::from(vec![0; size]), revision };
        Change { revision, puts: vec![entry], deletes: Vec::new() }
    }

    fn next(log: &ChangeLog, revision: Revision) -> Option<Revision> {
        match log.after(revision) {
            NextChange::Change(change) => Some(change.revision),
            NextChange::Pending | NextChange::Expired | NextChange::Closed => None,
        }
    }

    #[test]
    fn forgets_the_oldest_by_number() {
        let log = ChangeLog::new(10);
        for revision in 11..=10 + MAX_CHANGES as u64 + 3 {
            log.push(change(revision, 1));
        }
        assert!(matches!(log.after(12), NextChange::Expired));
        assert_eq!(next(&log, 13), Some(14));
        assert_eq!(next(&log, 10 + MAX_CHANGES as u64 + 2), Some(10 + MAX_CHANGES as u64 + 3));
        assert!(matches!(log.after(10 + MAX_CHANGES as u64 + 3), NextChange::Pending));
    }

    #[test]
    fn forgets_the_oldest_by_bytes_but_keeps_the_newest() {
        let log = ChangeLog::new(0);
        log.push(change(1, 100));
        log.push(change(2, MAX_BYTES + 1));
        assert!(matches!(log.after(0), NextChange::Expired));
        assert_eq!(next(&log, 1), Some(2));
        log.push(change(3, 1));
        assert!(matches!(log.after(1), NextChange::Expired));
        assert_eq!(next(&log, 2), Some(3));
    }

    #[test]
    fn forgets_what_is_old_once_something_newer_comes() {
        let (log, began) = (ChangeLog::new(0), base::env::instant());
        log.push_at(began, change(1, 1));
        log.push_at(began + MAX_AGE, change(2, 1));
        assert_eq!(next(&log, 0), Some(1));
        log.push_at(began + MAX_AGE * 2, change(3, 1));
        assert!(matches!(log.after(0), NextChange::Expired));
        log.push_at(began + MAX_AGE * 9, change(4, 1));
        assert_eq!((next(&log, 2), next(&log, 3)), (None, Some(4)));
    }

    #[test]
    fn what_is_there_is_seen_before_the_end() {
        let log = ChangeLog::new(0);
        log.push(change(1, 1));
        log.close();
        assert_eq!(next(&log, 0), Some(1));
        assert!(matches!(log.after(1), NextChange::Closed));
    }
}
