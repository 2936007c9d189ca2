//! The change feed: which objects each commit created, changed or deleted, in the order of the commits.
//!
//! The feed is derived from the store's watch, and holds the latest commits in memory. A watcher resumes from the revision of the
//! last line that it received, or is told that this revision is too old and has to list the objects again.

use crate::{CachedState, codec::decode};
use api::{
    ClusterState, Error, Reason, Result,
    cluster::store_key,
    object::{ChangeSet, ChangeType, ObjectChange, ObjectMeta, ObjectRef},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};
use store::{Event, Revision};
use tokio::sync::watch;

/// The maximum size of the retained changes, in bytes. It holds the changes of about ten thousand objects.
const MAX_BYTES: usize = 4 << 20;

/// The retained changes.
#[derive(Default)]
struct Log {
    /// The commits after `floor` that changed objects, oldest first, each with its approximate size in bytes.
    commits: VecDeque<(Arc<ChangeSet>, usize)>,
    bytes: usize,
    /// The oldest revision that a watch can resume from.
    floor: Revision,
    /// The latest revision that the feed has seen.
    head: Revision,
    /// The revision of the latest commit that the feed knows to have written [`store_key::LAST_CHANGE`].
    last_change: Revision,
}

/// The value of [`store_key::LAST_CHANGE`]. Earlier releases ignore a value that is not a string.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum Actors {
    One(String),
    /// The paths of the objects that each actor has changed.
    Several(BTreeMap<String, Vec<String>>),
}

impl Actors {
    pub(crate) fn new(paths: BTreeMap<String, Vec<String>>) -> Self {
        match paths.keys().next() {
            Some(only) if paths.len() == 1 => Self::One(only.clone()),
            _ => Self::Several(paths),
        }
    }

    fn of(&self, path: &str) -> Option<&String> {
        match self {
            Self::One(actor) => Some(actor),
            Self::Several(all) => all.iter().find(|(_, paths)| paths.iter().any(|own| own == path)).map(|(actor, _)| actor),
        }
    }
}

/// Returns a line of the feed, which lists the actors that its changes name, or else names `actor`. The changes keep their actors
/// only if there are several.
pub fn change_set(revision: Revision, actor: Option<String>, mut changes: Vec<ObjectChange>) -> ChangeSet {
    let named = Vec::from_iter(changes.iter().filter_map(|change| change.actor.clone()).collect::<BTreeSet<_>>());
    if named.len() == 1 {
        changes.iter_mut().for_each(|change| change.actor = None);
    }
    let actor = if named.is_empty() { actor } else { Some(named.join(", ")) };
    ChangeSet { revision, actor, changes }
}

/// The part of a store event that the feed needs.
pub(crate) enum Touched {
    /// The whole store was read, so individual commits may have been missed.
    Everything,
    /// The changed objects, each with its actor.
    Objects(Vec<(ObjectRef, Option<String>)>),
}

impl Touched {
    pub(crate) fn by(event: &Event) -> Self {
        let Event::Changed { puts, deletes, .. } = event else { return Self::Everything };
        let paths = puts.iter().map(|entry| &entry.key).chain(deletes).filter_map(|key| key.strip_prefix(store_key::METADATA));
        let actors = puts.iter().find(|entry| entry.key == store_key::LAST_CHANGE);
        let actors = actors.and_then(|entry| decode::<Actors>(&entry.key, &entry.value).ok());
        let actor_of = |path| actors.as_ref()?.of(path).cloned();
        Self::Objects(paths.filter_map(|path| Some((ObjectRef::of_path(path)?, actor_of(path)))).collect())
    }
}

/// The changes of the cluster's stored objects.
#[derive(Default)]
pub struct Feed {
    log: watch::Sender<Log>,
    /// Counts the open watches: the [`SeparateActors`] of each holds a clone.
    separating: Arc<()>,
}

/// While this exists, only the transactions of one actor share a commit, so that each line of the feed has one actor.
pub struct SeparateActors {
    _count: Arc<()>,
}

impl Feed {
    pub fn separate_actors(&self) -> SeparateActors {
        SeparateActors { _count: Arc::clone(&self.separating) }
    }

    pub(crate) fn separates_actors(&self) -> bool {
        Arc::strong_count(&self.separating) > 1
    }

    /// Records a store event that turned the state `before` into `after`. Watchers wake only if objects have changed.
    pub(crate) fn record(&self, touched: Touched, before: &ClusterState, after: &CachedState) {
        let (revision, last_change) = (after.state.revision, after.revisions.get(store_key::LAST_CHANGE).copied().unwrap_or(0));
        self.log.send_if_modified(|log| {
            let has_missed = std::mem::replace(&mut log.last_change, last_change) != last_change;
            log.head = revision;
            match touched {
                // No object has changed since `last_change`, so a watcher that had got that far can resume, even from an earlier
                // manager.
                Touched::Everything if has_missed => (log.commits, log.bytes, log.floor) = (VecDeque::new(), 0, last_change),
                Touched::Objects(objects) if !objects.is_empty() => {
                    let changes = objects
                        .iter()
                        .flat_map(|(object, actor)| changes(object, actor.as_ref(), before, &after.state))
                        .collect();
                    log.push(change_set(revision, None, changes));
                }
                _ => return false,
            }
            true
        });
    }

    /// Returns the commits after revision `from` that changed objects, and the revision up to which that list is complete. Fails
    /// with [`Reason::RevisionTooOld`] if some are no longer known, or if `from` is not a revision of this store.
    pub fn after(&self, from: Revision) -> Result<(Vec<Arc<ChangeSet>>, Revision)> {
        let log = self.log.borrow();
        if !(log.floor..=log.head).contains(&from) {
            let fault = if from < log.floor { "is too old" } else { "is not one of this cluster" };
            let error = Error::conflict(format!("revision {from} {fault}: a watch can start from {} to {}", log.floor, log.head));
            let error = error.hint("list the objects again, and watch from the revision of that list");
            return Err(Error { reason: Some(Reason::RevisionTooOld), ..error });
        }
        let first = log.commits.partition_point(|(commit, _)| commit.revision <= from);
        Ok((log.commits.range(first..).map(|(commit, _)| Arc::clone(commit)).collect(), log.head))
    }

    /// Waits until [`Self::after`] has commits or an error for this revision.
    pub async fn wait(&self, from: Revision) {
        let has_news = |log: &Log| log.floor > from || log.commits.back().is_some_and(|(commit, _)| commit.revision > from);
        let _ = self.log.subscribe().wait_for(has_news).await;
    }
}

impl Log {
    /// Appends a commit and drops the oldest ones beyond [`MAX_BYTES`]. The newest is always kept.
    fn push(&mut self, commit: ChangeSet) {
        let bytes = commit.changes.iter().map(|change| size(&change.metadata)).sum::<usize>() + size_of::<ChangeSet>();
        self.bytes += bytes;
        self.commits.push_back((Arc::new(commit), bytes));
        while self.bytes > MAX_BYTES && self.commits.len() > 1 {
            if let Some((dropped, bytes)) = self.commits.pop_front() {
                (self.floor, self.bytes) = (dropped.revision, self.bytes - bytes);
            }
        }
    }
}

fn size(metadata: &ObjectMeta) -> usize {
    let entries = metadata.labels.iter().chain(&metadata.annotations);
    let texts: usize = entries.map(|(key, value)| key.len() + value.len() + 2 * size_of::<String>()).sum();
    size_of::<ObjectChange>() + metadata.name.len() + texts
}

/// Returns what a commit did to one object. An object that was replaced by another of its name is deleted and then created.
fn changes(object: &ObjectRef, actor: Option<&String>, before: &ClusterState, after: &ClusterState) -> Vec<ObjectChange> {
    let stored = |state: &ClusterState| state.metadata.get(&object.path()).and_then(|_| state.metadata_of(object));
    let change = |change, metadata| ObjectChange { change, metadata, actor: actor.cloned() };
    match (stored(before), stored(after)) {
        (Some(old), Some(new)) if old.uid == new.uid => vec![change(ChangeType::Updated, new)],
        (old, new) => {
            let deleted = old.map(|old| change(ChangeType::Deleted, ObjectMeta { revision: after.revision, ..old }));
            deleted.into_iter().chain(new.map(|new| change(ChangeType::Created, new))).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Cluster, sample};
    use admit::Actor;
    use api::object::ObjectKind;
    use base::supervise::Scope;

    async fn annotate(cluster: &Cluster, value: String) -> Revision {
        let job = ObjectRef::new(ObjectKind::Job, "web");
        let edit = |metadata: &mut ObjectMeta| drop(metadata.annotations.insert("note".to_owned(), value.clone()));
        cluster.transact(&Actor::ROOT, false, |txn| txn.edit_metadata(&job, edit)).await.unwrap().revision
    }

    #[tokio::test]
    async fn a_watch_resumes_from_any_revision_without_gaps_or_repeats() {
        let cluster = sample::cluster().await;
        let mut revisions = vec![cluster.state().revision];
        for round in 0..5 {
            revisions.push(annotate(&cluster, round.to_string()).await);
        }
        for (index, from) in revisions.iter().enumerate() {
            let (commits, head) = cluster.feed().after(*from).unwrap();
            assert_eq!(commits.iter().map(|commit| commit.revision).collect::<Vec<_>>(), revisions[index + 1..]);
            assert_eq!(Some(&head), revisions.last());
            assert!(commits.iter().all(|commit| commit.actor.as_deref() == Some("root")));
        }
    }

    #[tokio::test]
    async fn a_replaced_object_is_deleted_and_then_created() {
        let cluster = sample::cluster().await;
        let (from, job) = (cluster.state().revision, cluster.state().jobs["web"].clone());
        cluster.transact(&Actor::ROOT, false, |txn| txn.remove(&job).and_then(|()| txn.put(&job))).await.unwrap();
        let (commits, _) = cluster.feed().after(from).unwrap();
        let [deleted, created] = &commits[0].changes[..] else { panic!("{commits:?}") };
        assert_eq!((deleted.change, created.change), (ChangeType::Deleted, ChangeType::Created));
        assert_ne!(deleted.metadata.uid, created.metadata.uid);
    }

    #[tokio::test]
    async fn a_revision_that_has_left_the_feed_is_too_old() {
        let cluster = sample::cluster().await;
        let first = cluster.state().revision;
        let mut last = 0;
        for round in 0..5 {
            last = annotate(&cluster, round.to_string().repeat(MAX_BYTES / 4)).await;
        }
        for from in [first, last + 1] {
            assert_eq!(cluster.feed().after(from).unwrap_err().reason, Some(Reason::RevisionTooOld));
        }
        assert_eq!(cluster.feed().after(last - 1).unwrap().0.len(), 1);
    }

    #[tokio::test]
    async fn after_a_restart_only_a_watch_that_missed_nothing_resumes() {
        let store = sample::store().await;
        let old = sample::open(store.clone(), &Scope::new()).await;
        let (first, second) = (annotate(&old, "1".to_owned()).await, annotate(&old, "2".to_owned()).await);
        let new = sample::open(store, &Scope::new()).await;
        let third = annotate(&new, "3".to_owned()).await;
        assert_eq!(new.feed().after(first).unwrap_err().reason, Some(Reason::RevisionTooOld));
        assert_eq!(new.feed().after(second).unwrap().0.iter().map(|commit| commit.revision).collect::<Vec<_>>(), [third]);
    }
}
