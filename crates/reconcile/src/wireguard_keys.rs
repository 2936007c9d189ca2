//! Starts rotating a WireGuard key when it is old, and advances each rotation as the servers report.

use crate::{
    Control, clock,
    http::write::{Decision, change},
    state_cache::CachedState,
};
use api::cluster::{event::ObjectKind, store_key};
use base::reconcile::Outcome;
use plan::network::key_rotation;
use std::time::Duration;

/// The longest time between two passes. Reports, commands and the age of a key trigger one earlier.
const PERIOD: Duration = Duration::from_secs(86_400);

pub fn start(control: &Control) {
    let own = control.clone();
    control
        .scope
        .component("keys", async move { base::reconcile::run(&own.wake_planner, PERIOD, || advance_rotations(&own)).await });
}

async fn advance_rotations(control: &Control) -> Outcome {
    let (before, now) = (control.cache.current().state, clock::now());
    if key_rotation::steps(&before, now).is_empty() {
        return key_rotation::next_due(&before, now).map_or(Outcome::Done, |due| Outcome::RequeueAfter(due.duration()));
    }
    if let Err(error) = change(control, false, |cached| decide(control, cached)).await {
        tracing::warn!(%error, "a key rotation cannot take its next step");
        return Outcome::Failed;
    }
    for (name, server) in &control.cache.current().state.servers {
        if before.servers.get(name).is_some_and(|former| former.mesh.rotated != server.mesh.rotated) {
            control.events.record(ObjectKind::Server, name.as_str(), "has a new WireGuard key");
        }
    }
    Outcome::RequeueAfter(Duration::ZERO)
}

fn decide(control: &Control, cached: &CachedState) -> api::Result<Decision> {
    let steps = key_rotation::steps(&cached.state, clock::now());
    let decision = Decision { guards: vec![control.leader.guard()], unchanged: steps.is_empty(), ..Decision::default() };
    steps.iter().try_fold(decision, |decision, server| {
        decision.put(cached, store_key::for_name(store_key::SERVERS, &server.name), server)
    })
}
