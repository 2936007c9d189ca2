//! Streams the change feed to one watcher, without the objects that it has not asked for or may not see.

use super::{Objects, visibility::Filter};
use admit::Actor;
use api::{
    Error, Result,
    cluster::store_key,
    object::{ChangeSet, ObjectKind},
};
use cluster::{Cluster, feed::SeparateActors};
use futures_util::{Stream, StreamExt as _, stream};
use std::{collections::VecDeque, sync::Arc, time::Duration};
use tokio::time::timeout_at;

/// The longest delay between a transaction that a watcher does not see and the line that reports its revision. Without such
/// lines, the revision that the watcher resumes from would become too old although it has missed nothing.
const PROGRESS_DELAY: Duration = Duration::from_secs(1);

impl Objects {
    /// Streams the commits after revision `from` that changed objects of these kinds, or of any kind. The first line has no
    /// changes. Fails with [`api::Reason::RevisionTooOld`] if the feed no longer has all those commits, and the stream ends with
    /// such an error if its reader falls that far behind.
    pub fn changes(
        &self,
        actor: &Actor,
        from: u64,
        kinds: &[ObjectKind],
    ) -> Result<impl Stream<Item = Result<ChangeSet>> + Send + use<>> {
        let filter = Filter::new(actor, kinds)?;
        let (commits, head) = self.cluster.feed().after(from)?;
        let watcher = Watcher {
            cluster: self.cluster.clone(),
            filter,
            unread: commits.into(),
            head,
            reported: from,
            _separate: self.cluster.feed().separate_actors(),
        };
        let lines = stream::unfold(Some(watcher), |watcher| async move {
            let mut watcher = watcher?;
            let line = watcher.next_line().await;
            let watcher = line.is_ok().then_some(watcher);
            Some((line, watcher))
        });
        Ok(stream::iter([Ok(without_changes(from))]).chain(lines))
    }
}

/// One watcher's position in the feed.
struct Watcher {
    cluster: Cluster,
    filter: Filter,
    /// The commits up to `head` that have not been sent or skipped yet.
    unread: VecDeque<Arc<ChangeSet>>,
    /// The revision up to which commits have been taken from the feed.
    head: u64,
    /// The revision of the last line.
    reported: u64,
    _separate: SeparateActors,
}

impl Watcher {
    async fn next_line(&mut self) -> Result<ChangeSet> {
        let mut due = base::env::timer() + PROGRESS_DELAY;
        let line = loop {
            if let Some(line) = self.next_visible() {
                break line;
            }
            if base::env::timer() >= due {
                if self.has_unreported_transaction() {
                    break without_changes(self.head);
                }
                due = base::env::timer() + PROGRESS_DELAY;
            }
            // The feed does not wake its watchers for a transaction that changes no object.
            let _ = timeout_at(due, self.cluster.feed().wait(self.head)).await;
            let (commits, head) = self.cluster.feed().after(self.head).map_err(fell_behind)?;
            (self.unread, self.head) = (commits.into(), head);
        };
        self.reported = line.revision;
        Ok(line)
    }

    /// Whether a transaction has been committed since the last line. The next manager would then refuse to resume from that line,
    /// even if the transaction changed no object.
    fn has_unreported_transaction(&self) -> bool {
        self.cluster.cached().revisions.get(store_key::LAST_CHANGE).is_some_and(|revision| *revision > self.reported)
    }

    /// Takes unread commits until one has a change that passes the filter.
    fn next_visible(&mut self) -> Option<ChangeSet> {
        let cached = self.cluster.cached();
        while let Some(commit) = self.unread.pop_front() {
            let changes: Vec<_> =
                commit.changes.iter().filter(|change| self.filter.accepts(&cached, &change.metadata)).cloned().collect();
            if !changes.is_empty() {
                return Some(cluster::feed::change_set(commit.revision, commit.actor.clone(), changes));
            }
        }
        None
    }
}

const fn without_changes(revision: u64) -> ChangeSet {
    ChangeSet { revision, actor: None, changes: Vec::new() }
}

fn fell_behind(error: Error) -> Error {
    let message = "the watch has fallen behind, and the changes that it has not read are no longer kept".to_owned();
    Error { details: vec![error.message], message, ..error }
}
