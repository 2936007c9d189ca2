//! Rotations of WireGuard keys begin when a key is old, and take their steps as the servers report.

use crate::{
    Control, clock,
    http::write::{Decision, change},
    world::World,
};
use api::{event::Noun, key};
use base::reconcile::Outcome;
use plan::rotation;
use std::time::Duration;

/// The longest pause. Reports, commands and the age of a key wake it earlier.
const PERIOD: Duration = Duration::from_secs(86_400);

/// Starts the reconciler.
pub fn start(control: &Control) {
    let own = control.clone();
    control.scope.component("keys", async move { base::reconcile::run(&own.look, PERIOD, || look(&own)).await });
}

async fn look(control: &Control) -> Outcome {
    let (before, now) = (control.world.now().snapshot, clock::now());
    if rotation::steps(&before, now).is_empty() {
        return rotation::due(&before, now).map_or(Outcome::Settled, |due| Outcome::Again(due.duration()));
    }
    if let Err(error) = change(control, false, |world| decide(control, world)).await {
        tracing::warn!(%error, "a key rotation cannot take its next step");
        return Outcome::Failed;
    }
    for (name, server) in &control.world.now().snapshot.servers {
        if before.servers.get(name).is_some_and(|former| former.mesh.rotated != server.mesh.rotated) {
            control.events.note(Noun::Server, name.as_str(), "has a new WireGuard key");
        }
    }
    Outcome::Again(Duration::ZERO)
}

fn decide(control: &Control, world: &World) -> api::Result<Decision> {
    let steps = rotation::steps(&world.snapshot, clock::now());
    let decision = Decision { guards: vec![control.leader.guard()], unchanged: steps.is_empty(), ..Decision::default() };
    steps.iter().try_fold(decision, |decision, server| decision.put(world, key::of(key::SERVERS, &server.name), server))
}
