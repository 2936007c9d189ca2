//! Makes the plan follow specs and reports: snapshot → [`plan::propose`] → one commit under the guard.

use crate::{Control, clock, world::World};
use api::key;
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
        let settled = AtomicU64::new(u64::MAX);
        base::reconcile::run(&own.look, PERIOD, || look(&own, &settled)).await
    });
}

/// Plans, unless the world is still the one whose sequence is `settled`: its plan left nothing to wait for.
async fn look(control: &Control, settled: &AtomicU64) -> Outcome {
    let world = control.world.now();
    if settled.load(Ordering::Relaxed) == world.sequence {
        return Outcome::Settled;
    }
    let outcome = replan(control, &world).await;
    if outcome == Outcome::Settled {
        settled.store(world.sequence, Ordering::Relaxed);
    }
    outcome
}

async fn replan(control: &Control, world: &World) -> Outcome {
    let begun = base::env::instant();
    let now = clock::now();
    let mut proposal = plan::propose(&world.snapshot, now, base::env::seed());
    control.meters.planned(begun.elapsed());
    let again = proposal.look_again.map_or(Outcome::Settled, |span| Outcome::Again(span.duration()));
    let notes = std::mem::take(&mut proposal.notes);
    let pieces = match pieces(world, &proposal) {
        Ok(pieces) => pieces,
        Err(error) => {
            tracing::error!(%error, "plan cannot be written");
            return Outcome::Failed;
        }
    };
    let (mut written, mut outcome) = (HashSet::new(), again);
    for commit in commits(pieces) {
        match write(control, commit).await {
            Ok(names) => written.extend(names),
            Err(Outcome::Failed) => return Outcome::Failed,
            Err(other) => outcome = other,
        }
    }
    for note in notes.into_iter().filter(|note| written.contains(&note.name)) {
        control.events.note(note.noun, note.name, note.message);
    }
    outcome
}

/// Commits these pieces; gives the names of those that were written. One that no longer fits what it was thought up from is left out, and
/// holds up none of the others.
async fn write(control: &Control, mut pieces: Vec<Piece>) -> Result<Vec<String>, Outcome> {
    let whole = pieces.len();
    loop {
        let guards = std::iter::once(control.leader.guard()).chain(pieces.iter().flat_map(|piece| piece.guards.clone()));
        let writes = pieces.iter().flat_map(|piece| piece.writes.clone());
        let commit = Commit { guards: guards.collect(), writes: writes.collect() };
        if commit.writes.is_empty() {
            return if whole == 0 { Ok(Vec::new()) } else { Err(Outcome::Again(Duration::ZERO)) };
        }
        let refused = match control.store.commit(commit).await {
            Ok(revision) => {
                control.world.reaches(revision).await;
                if pieces.len() < whole {
                    // What was left out is thought over again.
                    control.look.wake();
                }
                return Ok(pieces.into_iter().map(|piece| piece.name).collect());
            }
            Err(StoreError::Refused { key, .. }) => key,
            Err(error) => {
                tracing::error!(%error, "plan not committed");
                return Err(Outcome::Failed);
            }
        };
        if refused == key::LEADER {
            tracing::error!("another manager leads now");
            control.scope.stop();
            return Err(Outcome::Failed);
        }
        let before = pieces.len();
        pieces.retain(|piece| piece.guards.iter().all(|guard| guard.key() != refused));
        if pieces.len() == before || refused == key::NEXT_INSTANCE {
            return Err(Outcome::Again(Duration::ZERO));
        }
    }
}

/// The plan of one thing, with all it was thought up from.
struct Piece {
    name: String,
    guards: Vec<Guard>,
    writes: Vec<Write>,
}

/// Writes and bytes of one commit, which the store takes with room to spare.
const WRITES: usize = store::MAX_WRITES / 4;
const BYTES: usize = store::MAX_COMMIT_BYTES / 4;

/// As many commits as it takes, in order: the first one has the number of the next instance.
fn commits(pieces: Vec<Piece>) -> Vec<Vec<Piece>> {
    let (mut all, mut size) = (vec![Vec::new()], (0, 0));
    for piece in pieces {
        let bytes: usize =
            piece.writes.iter().map(|write| if let Write::Put { value, .. } = write { value.len() } else { 0 }).sum();
        let (writes, total) = (size.0 + piece.writes.len(), size.1 + bytes);
        size = if writes > WRITES || total > BYTES {
            all.push(Vec::new());
            (piece.writes.len(), bytes)
        } else {
            (writes, total)
        };
        if let Some(last) = all.last_mut() {
            last.push(piece);
        }
    }
    all
}

/// The proposal in pieces, each guarded by everything it was thought up from and writes to.
fn pieces(world: &World, proposal: &Proposal) -> Result<Vec<Piece>, serde_json::Error> {
    let mut all = Vec::new();
    if proposal.next_instance != world.snapshot.next_instance {
        all.push(piece(world, "", Keys { asked: None, plan: key::NEXT_INSTANCE.to_owned() }, Some(&proposal.next_instance))?);
    }
    for (name, plan) in &proposal.jobs {
        let asked = key::of(key::JOBS, name);
        let keys = Keys { asked: Some(asked), plan: key::of(key::JOB_PLANS, name) };
        all.push(piece(world, name.as_str(), keys, plan.as_ref())?);
    }
    for (name, plan) in &proposal.containers {
        let asked = key::of(key::CONTAINERS, name);
        let keys = Keys { asked: Some(asked.clone()), plan: key::of(key::CONTAINER_PLANS, name) };
        let mut piece = piece(world, name.as_str(), keys, plan.as_ref())?;
        if proposal.remove_containers.contains(name) {
            piece.writes.push(Write::Delete { key: asked });
        }
        all.push(piece);
    }
    for name in proposal.remove_containers.iter().filter(|name| proposal.containers.iter().all(|(other, _)| other != *name)) {
        let key = key::of(key::CONTAINERS, name);
        all.push(Piece { name: name.to_string(), guards: vec![world.unchanged(&key)], writes: vec![Write::Delete { key }] });
    }
    Ok(all)
}

/// Where the store has something.
struct Keys {
    /// What was asked for, if anything was.
    asked: Option<String>,
    /// What is planned for it.
    plan: String,
}

fn piece<T: Serialize>(world: &World, name: &str, keys: Keys, value: Option<&T>) -> Result<Piece, serde_json::Error> {
    let Keys { asked, plan: key } = keys;
    let guards = asked.iter().chain([&key]).map(|key| world.unchanged(key)).collect();
    let write = match value {
        Some(value) => Write::Put { key, value: serde_json::to_vec(value)?.into() },
        None => Write::Delete { key },
    };
    Ok(Piece { name: name.to_owned(), guards, writes: vec![write] })
}
