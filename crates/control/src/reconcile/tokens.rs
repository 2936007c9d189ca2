//! API tokens: one that is revoked or expired loses its connections, and the last use of each is stored now and then.

use crate::{
    Control,
    http::write::{Decision, change},
    tokens::record::BearerRecord,
    world::World,
};
use api::{Span, Timestamp, key};
use base::reconcile::{Outcome, run};
use std::time::Duration;

/// The longest pause. Changes, first uses and expiries wake the reconcilers earlier.
const PERIOD: Duration = Duration::from_secs(600);
/// The stored last use may be this far behind, so that a scrape every few seconds writes nothing.
const PRECISION: Span = Span::seconds(3600);

/// Starts two reconcilers, so that a slow disk delays no revocation.
pub fn start(control: &Control) {
    let own = control.clone();
    control.scope.component("ends of tokens", async move { run(&own.look, PERIOD, || std::future::ready(end(&own))).await });
    let own = control.clone();
    control.scope.component("uses of tokens", async move { run(&own.look, PERIOD, || store(&own)).await });
}

fn end(control: &Control) -> Outcome {
    let now = Timestamp(base::env::now_millis());
    let next = control.uses.end_invalid(|| control.world.now(), now);
    next.map_or(Outcome::Settled, |next| Outcome::Again(next.since(now).duration()))
}

async fn store(control: &Control) -> Outcome {
    if let Err(error) = change(control, false, |world| decide(control, world)).await {
        tracing::warn!(%error, "the last use of tokens is not stored");
        return Outcome::Failed;
    }
    Outcome::Settled
}

fn decide(control: &Control, world: &World) -> api::Result<Decision> {
    let mut decision = Decision { guards: vec![control.leader.guard()], ..Decision::default() };
    for (hash, record) in &world.api_tokens {
        let last_used = control.uses.last(hash);
        if last_used > record.last_used.map(|stored| stored.after(PRECISION)) {
            let fresh = BearerRecord { last_used, ..record.as_ref().clone() };
            decision = decision.put(world, format!("{}{hash}", key::API_TOKENS), &fresh)?;
        }
    }
    Ok(Decision { unchanged: decision.writes.is_empty(), ..decision })
}
