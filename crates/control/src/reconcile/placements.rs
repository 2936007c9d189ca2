//! Makes the plan follow specs and reports: snapshot → [`plan::propose`] → one commit under the guard.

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

/// Looked at no later than this, whatever happens.
const PERIOD: Duration = Duration::from_secs(2);

/// Starts the reconciler.
pub fn start(control: &Control) {
    let own = control.clone();
    control.scope.component("planner", async move {
        let planned_sequence = AtomicU64::new(u64::MAX);
        base::reconcile::run(&own.wake_planner, PERIOD, || plan_if_changed(&own, &planned_sequence)).await
    });
}

/// Plans, unless the world is still the one whose sequence is `settled`: its plan left nothing to wait for.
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

/// Commits these pieces; gives the names of those that were written. One that no longer fits what it was thought up from is left out, and
/// holds up none of the others.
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
                    // What was left out is thought over again.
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

/// The plan of one thing, with all it was thought up from.
struct PlanUpdate {
    name: String,
    guards: Vec<Guard>,
    writes: Vec<Write>,
}

/// Writes and bytes of one commit, which the store takes with room to spare.
const MAX_COMMIT_WRITES: usize = store::MAX_WRITES / 4;
const MAX_COMMIT_BYTES: usize = store::MAX_COMMIT_BYTES / 4;

/// As many commits as it takes, in order: the first one has the number of the next instance.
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

/// The proposal in pieces, each guarded by everything it was thought up from and writes to.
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

/// Where the store has something.
struct Keys {
    /// What was asked for, if anything was.
    spec: Option<String>,
    /// What is planned for it.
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
