//! Runs transactions with optimistic concurrency: stage on the cached state, commit with guards on what was read, and start again
//! if a guard fails.
//!
//! Admission may read any object, for example to find a free port or the users of a secret. A commit is therefore guarded by two
//! keys that stand for the whole state. [`store_key::LAST_CHANGE`] changes with every commit that changes an object, and
//! [`store_key::NEXT_INSTANCE`] with every commit that gives an instance a server, an address or ports.

use super::Transaction;
use crate::{
    Cluster,
    codec::{encode, store_error},
    deposed, is_deposed, keyring,
    replication::shared_keys,
};
use admit::Actor;
use api::{Error, Reason, Result, cluster::store_key, object::ObjectRef, view::ChangeSummary};
use std::time::Duration;
use store::{Commit, Revision, StoreError, Write};
use tokio::time::timeout;

/// The maximum number of attempts at a transaction that conflicts with concurrent writes.
const MAX_ATTEMPTS: usize = 20;
/// The number of failed attempts after which a transaction makes the planner wait, so that a busy planner cannot starve it.
const ATTEMPTS_BESIDE_PLANNER: usize = 2;
/// The longest wait for the state cache to catch up with the store before a transaction is attempted again.
const CACHE_LAG_TIMEOUT: Duration = Duration::from_millis(200);

/// When a transaction may start.
enum Start {
    /// When the liveness of the servers is known. Just after the manager's start, admission would find no server alive.
    AfterLiveness,
    Now,
}

impl Cluster {
    /// Runs `stage` in a transaction and commits the result, unless this is a dry run or nothing was staged. Returns once the
    /// change is durable and visible in the cached state.
    ///
    /// `stage` runs again after a conflicting write, so it must have no effects outside the transaction.
    pub async fn transact(
        &self,
        actor: &Actor,
        dry_run: bool,
        mut stage: impl FnMut(&mut Transaction) -> Result<()> + Send,
    ) -> Result<ChangeSummary> {
        self.attempt(actor, dry_run, Start::AfterLiveness, &mut stage).await
    }

    /// Like [`Self::transact`], and also returns the value of the last run of `stage`.
    pub fn transact_with<T: Send>(
        &self,
        actor: &Actor,
        dry_run: bool,
        stage: impl FnMut(&mut Transaction) -> Result<T> + Send,
    ) -> impl Future<Output = Result<(T, ChangeSummary)>> + Send {
        self.attempt_with(actor, dry_run, Start::AfterLiveness, stage)
    }

    /// Like [`Self::transact_with`], but does not wait until the liveness of the servers is known. It is for the changes that a
    /// manager needs before it can know.
    pub fn transact_now<T: Send>(
        &self,
        actor: &Actor,
        dry_run: bool,
        stage: impl FnMut(&mut Transaction) -> Result<T> + Send,
    ) -> impl Future<Output = Result<(T, ChangeSummary)>> + Send {
        self.attempt_with(actor, dry_run, Start::Now, stage)
    }

    async fn attempt_with<T: Send>(
        &self,
        actor: &Actor,
        dry_run: bool,
        start: Start,
        mut stage: impl FnMut(&mut Transaction) -> Result<T> + Send,
    ) -> Result<(T, ChangeSummary)> {
        let mut value = None;
        let mut keep_value = |txn: &mut Transaction| {
            value = Some(stage(txn)?);
            Ok(())
        };
        let summary = self.attempt(actor, dry_run, start, &mut keep_value).await?;
        Ok((value.ok_or_else(|| Error::failed("the transaction was committed without being staged"))?, summary))
    }

    /// Stages and commits until the commit succeeds. This is not generic, because it would be compiled for hundreds of callers.
    async fn attempt(
        &self,
        actor: &Actor,
        dry_run: bool,
        start: Start,
        stage: &mut (dyn FnMut(&mut Transaction) -> Result<()> + Send),
    ) -> Result<ChangeSummary> {
        if matches!(start, Start::AfterLiveness) {
            self.wait_for_liveness().await;
        }
        let _turn = self.0.queue.lock().await;
        for attempt in 0..MAX_ATTEMPTS {
            let _gate = if attempt < ATTEMPTS_BESIDE_PLANNER { None } else { Some(self.0.planner_gate.lock().await) };
            let mut txn = Transaction::new(self.cached(), actor, dry_run, self.leader().epoch());
            let admitted = stage(&mut txn).and_then(|()| txn.admit());
            if dry_run || admitted.is_err() {
                txn.note_uncommitted();
            }
            admitted?;
            if let Err(error) = self.check_room()
                && txn.is_growth_by_user()
            {
                return Err(error);
            }
            if let Some(summary) = self.finish(txn).await? {
                return Ok(summary);
            }
        }
        Err(Error::conflict("the cluster was changed by other requests during each attempt to make this change")
            .with_reason(Reason::Outdated)
            .hint("repeat the command"))
    }

    /// Commits an admitted transaction. Returns `None` if it has to be staged again.
    async fn finish(&self, txn: Transaction) -> Result<Option<ChangeSummary>> {
        if !txn.has_writes() {
            return Ok(Some(ChangeSummary { unchanged: true, ..txn.to_summary() }));
        }
        let mut commit = txn.to_commit()?;
        keyring::fence(self, &txn.base, &mut commit).await?;
        shared_keys::follow_keyring(self, &mut commit)?;
        if txn.dry_run {
            return Ok(Some(ChangeSummary { operation: None, ..txn.to_summary() }));
        }
        commit.writes.extend(txn.pending_record(self)?);
        match self.commit(commit).await {
            Ok(revision) => Ok(Some(self.acknowledge(txn, revision).await)),
            Err(error) if is_deposed(&error) => Err(deposed()),
            Err(StoreError::Refused { key, .. }) if txn.guards.iter().all(|guard| guard.key() != key) => {
                let _ = timeout(CACHE_LAG_TIMEOUT, self.cache().wait_for_revision(txn.base.state.revision + 1)).await;
                Ok(None)
            }
            Err(error @ (StoreError::Unavailable(_) | StoreError::Full)) => {
                Err(store_error(error).detail("the change may still take effect"))
            }
            Err(error) => Err(store_error(error)),
        }
    }

    /// Records a committed transaction's events, and waits until the cached state shows its writes.
    async fn acknowledge(&self, txn: Transaction, revision: Revision) -> ChangeSummary {
        let changed = ChangeSummary { revision, ..txn.to_summary() };
        txn.confirm_record(self);
        for (object, reason, message) in txn.events {
            let metadata = txn.staged.state.metadata_of(&object).or_else(|| txn.base.state.metadata_of(&object));
            let uid = metadata.map(|metadata| metadata.uid);
            self.events().record(&txn.actor, ObjectRef { uid, ..object }, reason, message);
        }
        self.cache().wait_for_revision(revision).await;
        changed
    }
}

impl Transaction {
    fn to_summary(&self) -> ChangeSummary {
        let mut changed = ChangeSummary { operation: self.operation.clone(), ..ChangeSummary::default() };
        changed.extend(self.summary.iter().cloned());
        changed
    }

    fn to_commit(&self) -> Result<Commit> {
        // The planner changes plans without changing either key that stands for the whole state, so written keys are guarded too.
        let written = self.writes.keys().map(String::as_str).filter(|key| !key.starts_with(store_key::METADATA));
        let read = [store_key::LAST_CHANGE, store_key::NEXT_INSTANCE].into_iter().chain(written);
        let guards = read.map(|key| self.base.guard_unchanged(key)).chain(self.guards.iter().cloned()).collect();
        let writes = self.writes.iter().map(|(key, value)| match value {
            Some(value) => Write::Put { key: key.clone(), value: value.clone() },
            None => Write::Delete { key: key.clone() },
        });
        Ok(Commit { guards, writes: writes.collect() }.put(store_key::LAST_CHANGE, encode(&self.actor.to_string())?))
    }
}
