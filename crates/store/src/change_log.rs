//! Recent changes, kept in memory for watchers: bounded, so that a watcher who is too far behind has to start over.

use crate::{Entry, Revision};
use base::sync::IgnorePoison as _;
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, Instant},
};
use tokio::sync::watch;

/// Most changes kept: some seconds of the busiest cluster.
pub(crate) const MAX_CHANGES: usize = 4_096;
/// Most bytes kept: 8 MiB.
pub(crate) const MAX_BYTES: usize = 8 << 20;
/// Longest time that a change is kept, so that a store stays small however long it is used: no watcher is further behind.
const MAX_AGE: Duration = Duration::from_secs(10);

/// What one commit changed, both ordered by key.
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

/// What follows a revision.
pub(crate) enum NextChange {
    /// This change is the next.
    Change(Arc<Change>),
    /// Nothing yet.
    Pending,
    /// The next change is forgotten.
    Expired,
    /// Nothing, and there will be nothing more.
    Closed,
}

struct Ring {
    /// With the time at which each came.
    changes: VecDeque<(Instant, Arc<Change>)>,
    /// Revision of the newest change that is forgotten: everything after it is in `changes`, without gaps.
    last_dropped: Revision,
    bytes: usize,
    closed: bool,
}

impl Ring {
    /// Whether the oldest change has to go.
    fn is_over_limit(&self, now: Instant) -> bool {
        let old = self.changes.front().is_some_and(|(at, _)| now.saturating_duration_since(*at) > MAX_AGE);
        self.changes.len() > 1 && (old || self.changes.len() > MAX_CHANGES || self.bytes > MAX_BYTES)
    }
}

/// The ring of recent changes and the signal that it moved.
pub(crate) struct ChangeLog {
    ring: Mutex<Ring>,
    updated: watch::Sender<()>,
}

impl ChangeLog {
    /// Knows nothing of what came up to `revision`.
    pub(crate) fn new(revision: Revision) -> Self {
        let ring = Ring { changes: VecDeque::new(), last_dropped: revision, bytes: 0, closed: false };
        Self { ring: Mutex::new(ring), updated: watch::Sender::new(()) }
    }

    fn ring(&self) -> MutexGuard<'_, Ring> {
        self.ring.lock().ignore_poison()
    }

    /// Appends the change of the next revision. The newest is always kept, whatever its size.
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

    /// No more changes will come: watchers end when they have seen what is here.
    pub(crate) fn close(&self) {
        self.ring().closed = true;
        self.updated.send_replace(());
    }

    /// What follows `revision`. A revision that this log has not reached yet has nothing after it.
    pub(crate) fn after(&self, revision: Revision) -> NextChange {
        let ring = self.ring();
        let Some(index) = revision.checked_sub(ring.last_dropped) else { return NextChange::Expired };
        match usize::try_from(index).ok().and_then(|index| ring.changes.get(index)) {
            Some((_, change)) => NextChange::Change(Arc::clone(change)),
            None if ring.closed => NextChange::Closed,
            None => NextChange::Pending,
        }
    }

    /// Tells when something was pushed, or the log closed.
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
