//! Runs the planner: passes the cluster state to [`plan::planner::propose`], and commits the new plans under the leader's guard.

use crate::{Control, clock, state_cache::CachedState};
use api::cluster::store_key;
use base::reconcile::Outcome;
use plan::Proposal;
use serde::Serialize;
use std::{
    collections::HashSet,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};
use store::{Commit, Guard, StoreError, Write};

/// The longest time between two passes.
const PERIOD: Duration = Duration::from_secs(2);

pub fn start(control: &Control) {
    let own = control.clone();
    control.scope.component("planner", async move {
        let planned_sequence = AtomicU64::new(u64::MAX);
        base::reconcile::run(&own.wake_planner, PERIOD, || plan_if_changed(&own, &planned_sequence)).await
    });
}

/// Runs the planner, unless the cached state is unchanged since the last complete run. `planned_sequence` is the cache's sequence
/// number at the last run that needed no follow-up.
async fn plan_if_changed(control: &Control, planned_sequence: &AtomicU64) -> Outcome {
    let cached = control.cache.current();
    if planned_sequence.load(Ordering::Relaxed) == cached.sequence {
        return Outcome::Done;
    }
    let outcome = replan(control, &cached).await;
    if outcome == Outcome::Done {
        planned_sequence.store(cached.sequence, Ordering::Relaxed);
    }
    outcome
}

async fn replan(control: &Control, cached: &CachedState) -> Outcome {
    let begun = base::env::instant();
    let now = clock::now();
    let mut proposal = plan::propose(&cached.state, now, base::env::seed());
    control.meters.record_plan(begun.elapsed());
    let again = proposal.requeue_after.map_or(Outcome::Done, |span| Outcome::RequeueAfter(span.duration()));
    let notes = std::mem::take(&mut proposal.notes);
    let pieces = match plan_updates(cached, &proposal) {
        Ok(pieces) => pieces,
        Err(error) => {
            tracing::error!(%error, "plan cannot be written");
            return Outcome::Failed;
        }
    };
    let (mut written, mut outcome) = (HashSet::new(), again);
    for commit in split_into_commits(pieces) {
        match write(control, commit).await {
            Ok(names) => written.extend(names),
            Err(Outcome::Failed) => return Outcome::Failed,
            Err(other) => outcome = other,
        }
    }
    for note in notes.into_iter().filter(|note| written.contains(&note.name)) {
        control.events.record(note.kind, note.name, note.message);
    }
    outcome
}

/// Commits these plan updates and returns the names of those that were written. An update whose inputs have changed is left out,
/// so that it does not block the others.
async fn write(control: &Control, mut pieces: Vec<PlanUpdate>) -> Result<Vec<String>, Outcome> {
    let whole = pieces.len();
    loop {
        let guards = std::iter::once(control.leader.guard()).chain(pieces.iter().flat_map(|update| update.guards.clone()));
        let writes = pieces.iter().flat_map(|update| update.writes.clone());
        let commit = Commit { guards: guards.collect(), writes: writes.collect() };
        if commit.writes.is_empty() {
            return if whole == 0 { Ok(Vec::new()) } else { Err(Outcome::RequeueAfter(Duration::ZERO)) };
        }
        let refused = match control.store.commit(commit).await {
            Ok(revision) => {
                control.cache.wait_for_revision(revision).await;
                if pieces.len() < whole {
                    // Run the planner again for the updates that were left out of the commit.
                    control.wake_planner.wake();
                }
                return Ok(pieces.into_iter().map(|update| update.name).collect());
            }
            Err(StoreError::Refused { key, .. }) => key,
            Err(error) => {
                tracing::error!(%error, "plan not committed");
                return Err(Outcome::Failed);
            }
        };
        if refused == store_key::LEADER {
            tracing::error!("another manager leads now");
            control.scope.stop();
            return Err(Outcome::Failed);
        }
        let before = pieces.len();
        pieces.retain(|update| update.guards.iter().all(|guard| guard.key() != refused));
        if pieces.len() == before || refused == store_key::NEXT_INSTANCE {
            return Err(Outcome::RequeueAfter(Duration::ZERO));
        }
    }
}

/// The writes for the plan of one container or job, with guards on the keys that it was derived from.
struct PlanUpdate {
    name: String,
    guards: Vec<Guard>,
    writes: Vec<Write>,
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
fn plan_updates(cached: &CachedState, proposal: &Proposal) -> Result<Vec<PlanUpdate>, serde_json::Error> {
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
        let keys = Keys { spec: Some(asked.clone()), plan: store_key::for_name(store_key::CONTAINER_PLANS, name) };
        let mut update = plan_update(cached, name.as_str(), keys, plan.as_ref())?;
        if proposal.remove_containers.contains(name) {
            update.writes.push(Write::Delete { key: asked });
        }
        all.push(update);
    }
    for name in proposal.remove_containers.iter().filter(|name| proposal.containers.iter().all(|(other, _)| other != *name)) {
        let key = store_key::for_name(store_key::CONTAINERS, name);
        all.push(PlanUpdate {
            name: name.to_string(),
            guards: vec![cached.guard_unchanged(&key)],
            writes: vec![Write::Delete { key }],
        });
    }
    Ok(all)
}

/// The store keys of one plan update.
struct Keys {
    /// The key of the spec, if there is one.
    spec: Option<String>,
    /// The key of the plan.
    plan: String,
}

fn plan_update<T: Serialize>(
    cached: &CachedState,
    name: &str,
    keys: Keys,
    value: Option<&T>,
) -> Result<PlanUpdate, serde_json::Error> {
    let Keys { spec, plan: key } = keys;
    let guards = spec.iter().chain([&key]).map(|key| cached.guard_unchanged(key)).collect();
    let write = match value {
        Some(value) => Write::Put { key, value: serde_json::to_vec(value)?.into() },
        None => Write::Delete { key },
    };
    Ok(PlanUpdate { name: name.to_owned(), guards, writes: vec![write] })
}
