//! Closes the connections of revoked and expired API tokens, and periodically stores the last use of each token.

use crate::{
    Control,
    http::write::{Decision, change},
    state_cache::CachedState,
    tokens::record::BearerRecord,
};
use api::{Span, Timestamp, cluster::store_key};
use base::reconcile::{Outcome, run};
use std::time::Duration;

/// The longest time between two passes. Changes, first uses and expiries trigger one earlier.
const PERIOD: Duration = Duration::from_secs(600);
/// How far the stored time of last use may lag, so that a scrape every few seconds causes no writes.
const PRECISION: Span = Span::seconds(3600);

/// Starts separate reconcilers for closing connections and for storing last uses, so that a slow disk delays no revocation.
pub fn start(control: &Control) {
    let own = control.clone();
    control.scope.component("token expiry", async move {
        run(&own.wake_planner, PERIOD, || std::future::ready(close_invalid(&own))).await
    });
    let own = control.clone();
    control.scope.component("token usage", async move { run(&own.wake_planner, PERIOD, || store_last_uses(&own)).await });
}

fn close_invalid(control: &Control) -> Outcome {
    let now = Timestamp(base::env::now_millis());
    let next = control.token_usage.close_invalid_connections(|| control.cache.current(), now);
    next.map_or(Outcome::Done, |next| Outcome::RequeueAfter(next.since(now).duration()))
}

async fn store_last_uses(control: &Control) -> Outcome {
    if let Err(error) = change(control, false, |cached| decide(control, cached)).await {
        tracing::warn!(%error, "the last use of tokens is not stored");
        return Outcome::Failed;
    }
    Outcome::Done
}

fn decide(control: &Control, cached: &CachedState) -> api::Result<Decision> {
    let mut decision = Decision { guards: vec![control.leader.guard()], ..Decision::default() };
    for (hash, record) in &cached.api_tokens {
        let last_used = control.token_usage.last_used(hash);
        if last_used > record.last_used.map(|stored| stored.after(PRECISION)) {
            let fresh = BearerRecord { last_used, ..record.as_ref().clone() };
            decision = decision.put(cached, format!("{}{hash}", store_key::API_TOKENS), &fresh)?;
        }
    }
    Ok(Decision { unchanged: decision.writes.is_empty(), ..decision })
}
