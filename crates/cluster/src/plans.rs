//! The planner's commit: writes changed plans, each guarded by the keys that it was derived from.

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
};
use plan::Proposal;
use serde::Serialize;
use std::collections::BTreeSet;
use store::{Commit, Guard, StoreError, Write};

/// What became of the planner's proposal.
#[derive(Debug, Default)]
pub struct PlansCommitted {
    /// The containers and jobs whose plans were written.
    pub written: BTreeSet<String>,
    /// Whether some plans were left out because their inputs have changed, so that the planner has to run again.
    pub is_partial: bool,
}

impl Cluster {
    /// Commits the plans that the planner proposed for the state `cached`. A plan whose inputs have changed is left out, so that it
    /// does not block the others.
    pub async fn commit_plans(&self, cached: &CachedState, proposal: &Proposal) -> Result<PlansCommitted, Error> {
        let mut committed = PlansCommitted::default();
        for updates in split_into_commits(plan_updates(cached, proposal)?).into_iter().filter(|updates| !updates.is_empty()) {
            let (whole, takes_ids) = (updates.len(), updates.iter().any(PlanUpdate::is_counter));
            let written = self.commit_updates(updates).await?;
            committed.is_partial |= written.len() < whole;
            // Later commits may use instance ids that only the first one reserves.
            if takes_ids && written.is_empty() {
                break;
            }
            committed.written.extend(written.into_iter().map(|update| update.name));
        }
        Ok(committed)
    }

    /// Commits as many of these updates as still apply, in one commit, and returns them.
    async fn commit_updates(&self, mut updates: Vec<PlanUpdate>) -> Result<Vec<PlanUpdate>, Error> {
        let _gate = self.0.planner_gate.lock().await;
        while !updates.is_empty() {
            let guards = updates.iter().flat_map(|update| update.guards.clone()).collect();
            let writes = updates.iter().flat_map(|update| update.writes.clone()).collect();
            match self.commit(Commit { guards, writes }).await {
                Ok(revision) => {
                    self.cache().wait_for_revision(revision).await;
                    break;
                }
                Err(error) if is_deposed(&error) => return Err(deposed()),
                Err(StoreError::Refused { key, .. }) => {
                    let before = updates.len();
                    updates.retain(|update| update.guards.iter().all(|guard| guard.key() != key));
                    if updates.len() == before || key == store_key::NEXT_INSTANCE {
                        updates.clear();
                    }
                }
                Err(error) => return Err(store_error(error)),
            }
        }
        Ok(updates)
    }
}

/// The writes for the plan of one container or job, with guards on the keys that it was derived from.
struct PlanUpdate {
    name: String,
    guards: Vec<Guard>,
    writes: Vec<Write>,
}

impl PlanUpdate {
    /// Whether this is the update of the instance id counter, which belongs to no container or job.
    fn is_counter(&self) -> bool {
        self.name.is_empty()
    }
}

/// The maximum number of writes in one commit. Like [`MAX_COMMIT_BYTES`], it is well below the store's limit.
const MAX_COMMIT_WRITES: usize = store::MAX_WRITES / 4;
const MAX_COMMIT_BYTES: usize = store::MAX_COMMIT_BYTES / 4;

/// Splits plan updates into commits, in order. The update of the instance id counter comes first, so it is in the first commit.
fn split_into_commits(pieces: Vec<PlanUpdate>) -> Vec<Vec<PlanUpdate>> {
    let (mut all, mut size) = (vec![Vec::new()], (0, 0));
    for update in pieces {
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
    if proposal.next_instance != cached.state.next_instance {
        all.push(plan_update(
            cached,
            "",
            Keys { spec: None, plan: store_key::NEXT_INSTANCE.to_owned() },
            Some(&proposal.next_instance),
        )?);
    }
    for (name, plan) in &proposal.jobs {
        let asked = store_key::for_name(store_key::JOBS, name);
        let keys = Keys { spec: Some(asked), plan: store_key::for_name(store_key::JOB_PLANS, name) };
        all.push(plan_update(cached, name.as_str(), keys, plan.as_ref())?);
    }
    for (name, plan) in &proposal.containers {
        let asked = store_key::for_name(store_key::CONTAINERS, name);
        let keys = Keys { spec: Some(asked), plan: store_key::for_name(store_key::CONTAINER_PLANS, name) };
        let mut update = plan_update(cached, name.as_str(), keys, plan.as_ref())?;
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

/// The store keys of one plan update.
struct Keys {
    /// The key of the spec, if there is one.
    spec: Option<String>,
    /// The key of the plan.
    plan: String,
}

fn plan_update<T: Serialize>(cached: &CachedState, name: &str, keys: Keys, value: Option<&T>) -> Result<PlanUpdate, Error> {
    let Keys { spec, plan: key } = keys;
    let guards = spec.iter().chain([&key]).map(|key| cached.guard_unchanged(key)).collect();
    let write = match value {
        Some(value) => Write::Put { key, value: encode(value)? },
        None => Write::Delete { key },
    };
    Ok(PlanUpdate { name: name.to_owned(), guards, writes: vec![write] })
}
