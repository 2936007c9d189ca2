//! Closes the connections of revoked and expired API tokens, and periodically stores the last use of each token.

use admit::Actor;
use api::{Timestamp, cluster::store_key};
use base::{
    reconcile::{Outcome, run},
    supervise::Scope,
};
use cluster::{CachedState, Cluster, token_record::BearerRecord};
use service::access::tokens::{Tokens, usage::TokenUsage};
use std::time::Duration;

/// The longest time between two passes. Changes, first uses and expiries trigger one earlier.
const PERIOD: Duration = Duration::from_secs(600);

/// Starts separate reconcilers for closing connections and for storing last uses, so that a slow disk delays no revocation.
pub fn start(scope: &Scope, cluster: &Cluster, tokens: &Tokens) {
    let (own, usage) = (cluster.clone(), tokens.usage.clone());
    let (identities, accounts, servers) = (tokens.identities.clone(), tokens.accounts.clone(), tokens.servers.clone());
    scope.component("token expiry", async move {
        let pass = || {
            identities.close_invalid_connections();
            accounts.close_invalid_connections();
            servers.close_invalid_connections(&own);
            std::future::ready(close_invalid(&own, &usage))
        };
        run(own.changed(), PERIOD, pass).await
    });
    let (own, usage) = (cluster.clone(), tokens.usage.clone());
    scope.component("token usage", async move { run(own.changed(), PERIOD, || store_last_uses(&own, &usage)).await });
}

fn close_invalid(cluster: &Cluster, usage: &TokenUsage) -> Outcome {
    let now = Timestamp(base::env::now_millis());
    let next = usage.close_invalid_connections(|| cluster.cached(), now);
    next.map_or(Outcome::Done, |next| Outcome::RequeueAfter(next.since(now).duration()))
}

async fn store_last_uses(cluster: &Cluster, usage: &TokenUsage) -> Outcome {
    if outdated(&cluster.cached(), usage).is_empty() {
        return Outcome::Done;
    }
    let actor = Actor::system("tokens");
    let stored = cluster.transact(&actor, false, |txn| {
        outdated(&txn.cached(), usage).into_iter().try_for_each(|(key, record)| txn.put_at(key, &record))
    });
    if let Err(error) = stored.await {
        tracing::warn!(%error, "the last use of tokens is not stored");
        return Outcome::Failed;
    }
    Outcome::Done
}

/// Returns the store key and the new record of each token whose stored time of last use lags too far.
fn outdated(cached: &CachedState, usage: &TokenUsage) -> Vec<(String, BearerRecord)> {
    let fresh = cached.api_tokens.iter().filter_map(|(hash, record)| {
        let used = usage.last_used(hash).filter(|used| record.lags_behind(*used))?;
        Some((format!("{}{hash}", store_key::API_TOKENS), record.used_at(used)))
    });
    fresh.collect()
}
