//! Watching: every change below a prefix once and in order, or "start over".

use crate::{
    BoxFuture, Entry, Result, Revision, StoreError,
    change_log::{Change, ChangeLog, NextChange},
};
use std::sync::{Arc, Weak};
use tokio::sync::watch::Receiver;

/// What a watcher is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Forget everything: this is all there is below the prefix. Ordinary: first event of a watch from 0, and whenever a
    /// watcher is too far behind.
    StartOver {
        /// The revision this is from.
        revision: Revision,
        /// Ordered by key.
        entries: Vec<Entry>,
    },
    /// One commit's changes below the prefix. Never empty.
    Changed {
        /// The commit's revision.
        revision: Revision,
        /// Keys that have a new value, ordered by key.
        puts: Vec<Entry>,
        /// Keys that are no more, ordered.
        deletes: Vec<String>,
    },
}

impl Event {
    /// The part of a change that is below a prefix; None if there is none.
    fn for_prefix(prefix: &str, change: &Change) -> Option<Self> {
        let puts: Vec<_> = change.puts.iter().filter(|entry| entry.key.starts_with(prefix)).cloned().collect();
        let deletes: Vec<_> = change.deletes.iter().filter(|key| key.starts_with(prefix)).cloned().collect();
        let touched = !(puts.is_empty() && deletes.is_empty());
        touched.then_some(Self::Changed { revision: change.revision, puts, deletes })
    }

    /// Where a watch that saw this event stands: give it to [`crate::Store::watch`] to go on from here.
    pub const fn revision(&self) -> Revision {
        match self {
            Self::StartOver { revision, .. } | Self::Changed { revision, .. } => *revision,
        }
    }
}

/// Where a watcher gets everything below a prefix when it has to start over.
pub(crate) trait Source: Send + Sync {
    /// Everything below a prefix at one revision.
    fn read_all(self: Arc<Self>, prefix: String) -> BoxFuture<'static, Result<(Revision, Vec<Entry>)>>;
}

/// A watch from [`crate::Store::watch`]. Holds no place in any queue: one that is not read costs nothing and starts over
/// later.
pub struct Watch {
    prefix: String,
    /// Everything up to here has been told. None: start over.
    delivered: Option<Revision>,
    log: Arc<ChangeLog>,
    updated: Receiver<()>,
    /// Weak, so that a forgotten watch does not keep the store open.
    source: Weak<dyn Source>,
}

impl Watch {
    pub(crate) fn new(prefix: &str, delivered: Option<Revision>, log: &Arc<ChangeLog>, source: Weak<dyn Source>) -> Self {
        Self { prefix: prefix.to_owned(), delivered, log: Arc::clone(log), updated: log.listen(), source }
    }

    /// The next event; waits for one. [`StoreError::Closed`] when the store is gone. Nothing is lost if the future is
    /// dropped before it is ready.
    pub async fn next(&mut self) -> Result<Event> {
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
