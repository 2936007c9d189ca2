//! Watches, which deliver every change under a key prefix once and in order. A watch that has missed changes delivers all current
//! entries instead.

use crate::{
    BoxFuture, Entry, Result, Revision, StoreError,
    change_log::{Change, ChangeLog, NextChange},
};
use base::sync::IgnorePoison as _;
use futures_util::{StreamExt as _, stream::BoxStream};
use std::sync::{Arc, Mutex, Weak};
use tokio::sync::watch::Receiver;

/// An event that a [`Watch`] delivers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// All entries under the prefix, which replace whatever the watcher had. This is not an error: it is the first event of a
    /// watch from revision 0, and it recurs whenever a watcher falls too far behind.
    StartOver {
        /// The revision at which the entries were read.
        revision: Revision,
        /// The entries, ordered by key.
        entries: Vec<Entry>,
    },
    /// The changes that one commit made under the prefix. There is always at least one.
    Changed {
        /// The commit's revision.
        revision: Revision,
        /// The entries that were created or updated, ordered by key.
        puts: Vec<Entry>,
        /// The keys that were deleted, in order.
        deletes: Vec<String>,
    },
}

impl Event {
    /// Returns the part of a change that is under `prefix`, or `None` if there is none.
    fn for_prefix(prefix: &str, change: &Change) -> Option<Self> {
        let puts: Vec<_> = change.puts.iter().filter(|entry| entry.key.starts_with(prefix)).cloned().collect();
        let deletes: Vec<_> = change.deletes.iter().filter(|key| key.starts_with(prefix)).cloned().collect();
        let touched = !(puts.is_empty() && deletes.is_empty());
        touched.then_some(Self::Changed { revision: change.revision, puts, deletes })
    }

    /// Returns the revision that a watcher has reached with this event. Pass it to [`crate::Store::watch`] to resume from there.
    pub const fn revision(&self) -> Revision {
        match self {
            Self::StartOver { revision, .. } | Self::Changed { revision, .. } => *revision,
        }
    }
}

/// The store from which a watch reads all entries when it cannot deliver individual changes.
pub(crate) trait Source: Send + Sync {
    /// Reads all entries whose key starts with `prefix`, at a single revision.
    fn read_all(self: Arc<Self>, prefix: String) -> BoxFuture<'static, Result<(Revision, Vec<Entry>)>>;
}

/// A stream of changes, returned by [`crate::Store::watch`]. A watch that is not read does not delay the store. If changes expire
/// before it is read again, it delivers [`Event::StartOver`].
pub struct Watch(Feed);

enum Feed {
    Log(LogReader),
    /// The mutex is never locked. It only makes the watch `Sync`.
    Stream(Mutex<BoxStream<'static, Result<Event>>>),
}

impl Watch {
    pub(crate) fn new(prefix: &str, delivered: Option<Revision>, log: &Arc<ChangeLog>, source: Weak<dyn Source>) -> Self {
        Self(Feed::Log(LogReader { prefix: prefix.to_owned(), delivered, log: Arc::clone(log), updated: log.listen(), source }))
    }

    /// Creates a watch that delivers the events of a stream, which ends when the store is closed.
    pub(crate) fn from_stream(events: BoxStream<'static, Result<Event>>) -> Self {
        Self(Feed::Stream(Mutex::new(events)))
    }

    /// Waits for the next event. Fails with [`StoreError::Closed`] once the store is closed. It is cancel-safe: dropping the
    /// future loses no event.
    pub async fn next(&mut self) -> Result<Event> {
        match &mut self.0 {
            Feed::Log(reader) => reader.next().await,
            Feed::Stream(events) => {
                let events = events.get_mut().ignore_poison();
                events.next().await.unwrap_or(Err(StoreError::Closed))
            }
        }
    }
}

/// A watch's position in the log of a store in this process.
struct LogReader {
    prefix: String,
    /// The revision up to which all changes have been delivered, or `None` if the next event must be [`Event::StartOver`].
    delivered: Option<Revision>,
    log: Arc<ChangeLog>,
    updated: Receiver<()>,
    /// A weak reference to the store, so that an abandoned watch does not keep it open.
    source: Weak<dyn Source>,
}

impl LogReader {
    async fn next(&mut self) -> Result<Event> {
        loop {
            let Some(told) = self.delivered else { return self.start_over().await };
            self.updated.mark_unchanged();
            match self.log.after(told) {
                NextChange::Change(change) => {
                    self.delivered = Some(change.revision);
                    if let Some(event) = Event::for_prefix(&self.prefix, &change) {
                        return Ok(event);
                    }
                }
                NextChange::Pending => self.updated.changed().await.map_err(|_| StoreError::Closed)?,
                NextChange::Expired => self.delivered = None,
                NextChange::Closed => return Err(StoreError::Closed),
            }
        }
    }

    async fn start_over(&mut self) -> Result<Event> {
        let source = self.source.upgrade().ok_or(StoreError::Closed)?;
        let (revision, entries) = source.read_all(self.prefix.clone()).await?;
        self.delivered = Some(revision);
        Ok(Event::StartOver { revision, entries })
    }
}
