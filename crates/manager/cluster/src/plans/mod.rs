//! The planner's commit: writes changed plans, each guarded by the keys that it was derived from.

pub(crate) mod pieces;
#[cfg(test)]
mod tests;

use crate::{
    CachedState, Cluster,
    codec::{encode, store_error},
    deposed, is_deposed,
};
use admit::Actor;
use api::{
    Error, Name,
    cluster::store_key,
    object::{ObjectKind, ObjectRef},
    plan::{ContainerPlan, JobPlan},
};
use bytes::Bytes;
use plan::Proposal;
use std::collections::{BTreeSet, VecDeque};
use store::{Commit, Guard, Revision, StoreError, Write};

/// What became of the planner's proposal.
#[derive(Debug, Default)]
pub struct PlansCommitted {
    /// The containers and jobs whose plans were written.
    pub written: BTreeSet<String>,
    /// Whether some plans were left out because their inputs have changed, so that the planner has to run again.
    pub is_partial: bool,
    /// The containers and jobs whose plans are too large for the store, each with the error.
    pub failed: Vec<(String, Error)>,
}

impl Cluster {
    /// Commits the plans that the planner proposed for the state `cached`. Each plan changes atomically. A plan that is too large
    /// or whose inputs have changed is left out, so that it does not block the others.
    pub async fn commit_plans(&self, cached: &CachedState, proposal: &Proposal) -> Result<PlansCommitted, Error> {
        let counter = (proposal.next_instance != cached.state.next_instance).then(|| encode(&proposal.next_instance));
        let revision = cached.revisions.get(store_key::NEXT_INSTANCE).copied().unwrap_or(0);
        self.commit_updates(plan_updates(cached, proposal)?, counter.transpose()?.map(|next| Counter { next, revision })).await
    }

    /// Rewrites these plans in the current format. The jobs' plans must be stored whole.
    pub(crate) async fn rewrite_plans(&self, jobs: &[Name], containers: &[Name]) -> Result<PlansCommitted, Error> {
        let (cached, mut updates) = (self.cached(), Vec::new());
        for name in jobs {
            updates.push(job_update(&cached, name, None, cached.state.job_plans.get(name).map(AsRef::as_ref))?);
        }
        for name in containers {
            updates.push(container_update(&cached, name, cached.state.container_plans.get(name).map(AsRef::as_ref))?);
        }
        self.commit_updates(updates, None).await
    }

    async fn commit_updates(&self, updates: Vec<PlanUpdate>, mut counter: Option<Counter>) -> Result<PlansCommitted, Error> {
        let (mut committed, mut pending) = (PlansCommitted::default(), VecDeque::from(split_into_commits(updates)));
        pending.retain(|updates| !updates.is_empty());
        while let Some(mut updates) = pending.pop_front() {
            let _gate = self.0.planner_gate.lock().await;
            // The store names only the first guard that fails, so each outdated plan would cost a commit.
            let (cached, proposed) = (self.cached(), updates.len());
            updates.retain(|update| update.guards.iter().all(|guard| *guard == cached.guard_unchanged(guard.key())));
            committed.is_partial |= updates.len() < proposed;
            if updates.is_empty() {
                continue;
            }
            match self.commit_together(&updates, counter.as_mut()).await {
                Ok(()) => committed.written.extend(updates.into_iter().map(|update| update.name)),
                Err(error) if is_deposed(&error) => return Err(deposed()),
                Err(StoreError::Refused { key, .. }) => {
                    committed.is_partial = true;
                    let before = updates.len();
                    updates.retain(|update| update.guards.iter().all(|guard| guard.key() != key));
                    // The remaining guard is that of the counter, which would refuse every later commit too.
                    if updates.len() == before {
                        break;
                    }
                    pending.push_front(updates);
                }
                Err(StoreError::TooLarge { .. }) if updates.len() > 1 => {
                    pending.push_front(updates.split_off(updates.len() / 2));
                    pending.push_front(updates);
                }
                Err(error @ StoreError::TooLarge { .. }) => committed.failed.push((updates.remove(0).name, store_error(error))),
                Err(error) => return Err(store_error(error)),
            }
        }
        Ok(committed)
    }

    /// Makes one commit, and waits until the cached state shows it.
    async fn commit_together(&self, updates: &[PlanUpdate], counter: Option<&mut Counter>) -> Result<(), StoreError> {
        let mut commit = Commit {
            guards: updates.iter().flat_map(|update| update.guards.iter().cloned()).collect(),
            writes: updates.iter().flat_map(|update| update.writes.iter().cloned()).collect(),
        };
        if let Some(Counter { next, revision }) = counter.as_deref() {
            commit = commit.if_unchanged(store_key::NEXT_INSTANCE, *revision).put(store_key::NEXT_INSTANCE, next.clone());
        }
        let revision = self.commit(commit).await?;
        if let Some(counter) = counter {
            counter.revision = revision;
        }
        self.cache().wait_for_revision(revision).await;
        Ok(())
    }
}

/// The instance id counter of a proposal that takes ids. Each of the proposal's commits guards and writes it, so that none depends
/// on the success of another, and each conflicts with a transaction that has not seen its placements.
struct Counter {
    next: Bytes,
    revision: Revision,
}

/// The writes for the plan of one container or job, with guards on the keys that it was derived from.
struct PlanUpdate {
    name: String,
    guards: Vec<Guard>,
    writes: Vec<Write>,
}

/// The maximum number of writes in one commit. Like [`MAX_COMMIT_BYTES`], it is well below the store's limit.
const MAX_COMMIT_WRITES: usize = store::MAX_WRITES / 4;
const MAX_COMMIT_BYTES: usize = store::MAX_COMMIT_BYTES / 16;

/// Splits plan updates into commits, in order. An update that exceeds a maximum gets a commit of its own.
fn split_into_commits(updates: Vec<PlanUpdate>) -> Vec<Vec<PlanUpdate>> {
    let (mut all, mut size) = (vec![Vec::new()], (0, 0));
    for update in updates {
        let bytes: usize =
            update.writes.iter().map(|write| if let Write::Put { value, .. } = write { value.len() } else { 0 }).sum();
        let (writes, total) = (size.0 + update.writes.len(), size.1 + bytes);
        size = if writes > MAX_COMMIT_WRITES || total > MAX_COMMIT_BYTES {
            all.push(Vec::new());
            (update.writes.len(), bytes)
        } else {
            (writes, total)
        };
        if let Some(last) = all.last_mut() {
            last.push(update);
        }
    }
    all
}

/// Converts the planner's output to one update per changed plan. Each update is guarded by the store keys that it was derived
/// from and writes to.
fn plan_updates(cached: &CachedState, proposal: &Proposal) -> Result<Vec<PlanUpdate>, Error> {
    let mut all = Vec::new();
    for (name, plan) in &proposal.jobs {
        all.push(job_update(cached, name, cached.state.job_plans.get(name).map(AsRef::as_ref), plan.as_ref())?);
    }
    for (name, plan) in &proposal.containers {
        let mut update = container_update(cached, name, plan.as_ref())?;
        if proposal.remove_containers.contains(name) {
            update.writes.extend(removal(name)?);
        }
        all.push(update);
    }
    for name in proposal.remove_containers.iter().filter(|name| proposal.containers.iter().all(|(other, _)| other != *name)) {
        let key = store_key::for_name(store_key::CONTAINERS, name);
        all.push(PlanUpdate { name: name.to_string(), guards: vec![cached.guard_unchanged(&key)], writes: removal(name)? });
    }
    Ok(all)
}

/// Returns the writes that delete a container that is to be removed once it has exited. This changes an object, so it also
/// fails concurrent transactions and appears in the change feed.
fn removal(name: &Name) -> Result<Vec<Write>, Error> {
    Ok(vec![
        Write::Delete { key: store_key::for_name(store_key::CONTAINERS, name) },
        Write::Delete { key: ObjectRef::new(ObjectKind::Container, name).metadata_key() },
        Write::Put { key: store_key::LAST_CHANGE.to_owned(), value: encode(&Actor::system("planner").to_string())? },
    ])
}

fn job_update(cached: &CachedState, name: &Name, old: Option<&JobPlan>, new: Option<&JobPlan>) -> Result<PlanUpdate, Error> {
    Ok(plan_update(cached, name, [store_key::JOBS, store_key::JOB_PLANS], pieces::writes(name, old, new)?))
}

fn container_update(cached: &CachedState, name: &Name, plan: Option<&ContainerPlan>) -> Result<PlanUpdate, Error> {
    let write = (store_key::for_name(store_key::CONTAINER_PLANS, name), plan.map(encode).transpose()?);
    Ok(plan_update(cached, name, [store_key::CONTAINERS, store_key::CONTAINER_PLANS], vec![write]))
}

/// Returns an update that is guarded by the keys of this name under the prefixes `guarded`.
fn plan_update(cached: &CachedState, name: &Name, guarded: [&str; 2], writes: Vec<(String, Option<Bytes>)>) -> PlanUpdate {
    let guards = guarded.map(|prefix| cached.guard_unchanged(&store_key::for_name(prefix, name))).into();
    let writes = writes.into_iter().map(|(key, value)| match value {
        Some(value) => Write::Put { key, value },
        None => Write::Delete { key },
    });
    PlanUpdate { name: name.to_string(), guards, writes: writes.collect() }
}
