//! Starts a rebalance when the cluster's setting asks for that, and [`Timer`] says that one is due.

use admit::Actor;
use base::{
    reconcile::{Outcome, run},
    supervise::Scope,
};
use cluster::{Cluster, clock};
use plan::rebalance::Timer;
use service::workloads::rebalance::Rebalance;
use std::time::Duration;
use tokio::sync::Mutex;

/// The longest time between two passes. Changes in the cluster and the timer trigger one earlier.
const PERIOD: Duration = Duration::from_secs(86_400);

const ACTOR: Actor = Actor::system("rebalance");

pub fn start(scope: &Scope, cluster: &Cluster) {
    let (cluster, rebalance, timer) = (cluster.clone(), Rebalance::new(cluster), Mutex::new(Timer::default()));
    scope.component("rebalance", async move {
        run(cluster.changed(), PERIOD, || async {
            pass(&cluster, &rebalance, &mut *timer.lock().await).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot start a rebalance");
                Outcome::Failed
            })
        })
        .await
    });
}

async fn pass(cluster: &Cluster, rebalance: &Rebalance, timer: &mut Timer) -> api::Result<Outcome> {
    let state = cluster.state();
    let Some(stored) = state.cluster.as_ref().map(|spec| &spec.rebalancing) else { return Ok(Outcome::Done) };
    if !stored.moves.is_empty() {
        rebalance.withdraw_orphaned_moves(&ACTOR).await?;
    }
    let Some(after) = stored.after else {
        *timer = Timer::default();
        return Ok(Outcome::Done);
    };
    let now = clock::now();
    timer.observe(&state, now);
    if timer.due(after) <= now {
        rebalance.start_automatically(&ACTOR, &timer.check(&state, after, now)).await?;
    }
    Ok(Outcome::RequeueAfter(timer.due(after).since(now).duration()))
}
