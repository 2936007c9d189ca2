//! Group commit: transactions that wait at the same time are staged one after another, and share one commit of the store.
//!
//! *Invariants:* at most one group is open or being committed. No key is written twice in a group, so each version of an object
//! has its own revision. A task commits the group, so a cancelled caller affects no other.

#[cfg(test)]
mod tests;

use super::Transaction;
use crate::{CachedState, Cluster, codec::encode, feed::Actors, is_deposed};
use admit::Actor;
use api::{
    cluster::{audit::OpenRequest, store_key},
    object::ObjectRef,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use store::{Commit, Guard, Revision, StoreError, Write};
use tokio::{
    sync::{MutexGuard, OwnedMutexGuard, oneshot, watch},
    time::{Instant, timeout},
};

/// The maximum number of writes that transactions share a commit for. Like [`MAX_BYTES`], it is far below the limit of any store.
const MAX_WRITES: usize = 1_000;
const MAX_BYTES: usize = 1 << 20;
/// The time after which a group takes no further transaction, because its first one and the planner are waiting.
const MAX_STAGING_TIME: Duration = Duration::from_millis(50);
/// The longest wait for the state cache to catch up with the store after a refused commit.
const CACHE_LAG_TIMEOUT: Duration = Duration::from_millis(200);
/// How long a stopping manager waits for the outcome of a commit.
const STOP_GRACE: Duration = Duration::from_millis(250);

/// An admitted transaction with its part of the commit.
pub(super) struct Member {
    pub txn: Transaction,
    pub commit: Commit,
    pub request: Option<Arc<OpenRequest>>,
}

impl Member {
    fn keys(&self) -> impl Iterator<Item = &str> {
        self.commit.writes.iter().map(|(Write::Put { key, .. } | Write::Delete { key })| key.as_str())
    }

    fn bytes(&self) -> usize {
        let values = self.commit.writes.iter().map(|write| if let Write::Put { value, .. } = write { value.len() } else { 0 });
        values.chain(self.keys().map(str::len)).sum()
    }

    /// Whether the store could refuse this transaction alone, or its effect goes beyond the staged state. The cache drops a deleted
    /// server's soft state, and secrets are encrypted according to the committed key ring.
    fn needs_own_commit(&self) -> bool {
        let is_special = |(key, value): (&String, &Option<_>)| {
            key.len() > store::MAX_KEY || key == store_key::KEYRING || (value.is_none() && key.starts_with(store_key::SERVERS))
        };
        !self.txn.guards.is_empty() || self.txn.writes.iter().any(is_special)
    }

    /// Records the events of the committed transaction, and hands its audit record to the log's writer.
    fn record(self, cluster: &Cluster) {
        let Self { txn, request, .. } = self;
        if let Some(request) = request {
            let _ = request.recorded.set(());
            cluster.0.audit.wake_writer();
        }
        for (object, reason, message) in txn.events {
            let metadata = txn.staged.state.metadata_of(&object).or_else(|| txn.base.state.metadata_of(&object));
            let uid = metadata.map(|metadata| metadata.uid);
            cluster.events().record(&txn.actor, ObjectRef { uid, ..object }, reason, message);
        }
    }
}

/// The result of a group's commit, once it is known.
#[derive(Clone)]
pub(super) struct Outcome(watch::Receiver<Option<store::Result<Revision>>>);

impl Outcome {
    /// Waits until the commit has failed, or is visible in the cached state. Returns `None` if the manager stops first.
    pub async fn wait(mut self) -> Option<store::Result<Revision>> {
        self.0.wait_for(Option::is_some).await.ok()?.clone()
    }
}

/// The transactions that will share the next commit.
pub(super) struct Group {
    members: Vec<Member>,
    written: BTreeSet<String>,
    bytes: usize,
    opened: Instant,
    pub outcome: Outcome,
    /// Hands the members to the task that commits them.
    committer: oneshot::Sender<Vec<Member>>,
}

impl Group {
    /// Returns the state after all members, unless the group is full or has not seen the cache at `sequence`.
    pub fn state_for_next(&mut self, sequence: u64) -> Option<CachedState> {
        let first = self.members.first()?;
        if first.txn.base.sequence < sequence || first.needs_own_commit() || self.opened.elapsed() >= MAX_STAGING_TIME {
            return None;
        }
        let last = &mut self.members.last_mut()?.txn;
        // Replacing the staged state leaves the written parts of its maps unshared, so that they are not copied again.
        last.staged = last.cached();
        last.expanded.take();
        for (key, _) in last.writes.iter().filter(|(_, value)| value.is_some()) {
            // The revision is not known yet. It is above any that a client has seen.
            last.staged.set_revision(key, Revision::MAX);
        }
        Some(last.staged.clone())
    }

    /// Whether a transaction that was staged on [`Self::state_for_next`] can share the commit.
    pub fn accepts(&self, member: &Member) -> bool {
        let mut keys = member.keys().chain(member.commit.guards.iter().map(Guard::key));
        self.written.len() + member.commit.writes.len() <= MAX_WRITES
            && self.bytes + member.bytes() <= MAX_BYTES
            && !member.needs_own_commit()
            && !keys.any(|key| self.written.contains(key))
    }

    pub fn has_only(&self, actor: &Actor) -> bool {
        let name = actor.to_string();
        self.members.iter().all(|member| member.txn.actor.to_string() == name)
    }

    pub fn add(&mut self, member: Member) -> Outcome {
        self.written.extend(member.keys().map(str::to_owned));
        self.bytes += member.bytes();
        self.members.push(member);
        self.outcome.clone()
    }
}

/// The groups of one manager. Its lock is fair, and is held while a transaction is staged.
#[derive(Default)]
pub(crate) struct Queue {
    pub(super) open: Option<Group>,
    committing: Option<Outcome>,
}

impl Queue {
    /// Opens a group after [`Self::flush`]. Its task queues for the lock, so it takes the transactions that are waiting now, and
    /// waits for no others.
    pub(super) fn open_group(&mut self, cluster: &Cluster, planner_gate: OwnedMutexGuard<()>) -> &mut Group {
        let ((committer, mut closed), (result, outcome)) = (oneshot::channel(), watch::channel(None));
        let own = cluster.clone();
        cluster.0.scope.graceful_job(STOP_GRACE, async move {
            let members = tokio::select! {
                biased;
                members = &mut closed => members,
                () = async { own.0.queue.lock().await.close() } => closed.await,
            };
            if let Ok(members) = members {
                result.send_replace(Some(own.commit_group(members).await));
            }
            drop(planner_gate);
        });
        let (opened, outcome) = (base::env::timer(), Outcome(outcome));
        self.open.insert(Group { members: Vec::new(), written: BTreeSet::new(), bytes: 0, opened, outcome, committer })
    }

    fn close(&mut self) {
        if let Some(group) = self.open.take() {
            let _ = group.committer.send(group.members);
            self.committing = Some(group.outcome);
        }
    }

    /// Closes the open group, and waits for the outcome of all transactions so far.
    pub(super) async fn flush(&mut self) {
        self.close();
        if let Some(outcome) = self.committing.clone() {
            outcome.wait().await;
            self.committing = None;
        }
    }
}

/// Keeps transactions waiting until it is dropped.
pub struct PausedTransactions<'a> {
    _queue: MutexGuard<'a, Queue>,
}

impl Cluster {
    /// Waits for the queued transactions, and delays later ones. It lets the planner commit a plan whose spec keeps changing.
    pub async fn pause_transactions(&self) -> PausedTransactions<'_> {
        let mut queue = self.0.queue.lock().await;
        queue.flush().await;
        PausedTransactions { _queue: queue }
    }

    async fn commit_group(&self, mut members: Vec<Member>) -> store::Result<Revision> {
        let result = self.commit(merge(&mut members)).await;
        match (&result, members.first()) {
            (Ok(revision), _) => {
                members.into_iter().for_each(|member| member.record(self));
                self.cache().wait_for_revision(*revision).await;
            }
            (Err(error), Some(Member { txn, .. })) if is_outdated(error, &txn.guards) => {
                let _ = timeout(CACHE_LAG_TIMEOUT, self.cache().wait_for_revision(txn.base.state.revision + 1)).await;
            }
            _ => {}
        }
        result
    }
}

/// Whether a commit failed only because the cache was behind the store. `required` has the transaction's own guards.
pub(super) fn is_outdated(error: &StoreError, required: &[Guard]) -> bool {
    !is_deposed(error) && matches!(error, StoreError::Refused { key, .. } if required.iter().all(|guard| guard.key() != key))
}

/// Moves the members' guards and writes into one commit.
fn merge(members: &mut [Member]) -> Commit {
    let (mut commit, mut actors) = (Commit::new(), BTreeMap::<String, Vec<String>>::new());
    for Member { txn, commit: own, .. } in members {
        let paths = txn.writes.keys().filter_map(|key| key.strip_prefix(store_key::METADATA));
        actors.entry(txn.actor.to_string()).or_default().extend(paths.map(str::to_owned));
        own.guards.retain(|guard| !commit.guards.contains(guard));
        commit.guards.append(&mut own.guards);
        commit.writes.append(&mut own.writes);
    }
    commit.put(store_key::LAST_CHANGE, encode(&Actors::new(actors)).unwrap_or_default())
}
