//! Starts rotating a WireGuard key when it is old, and advances each rotation as the servers report.

use admit::Actor;
use api::{
    Result,
    cluster::event::EventReason,
    object::{ObjectKind, ObjectRef},
};
use base::{reconcile::Outcome, supervise::Scope};
use cluster::{Cluster, Transaction, clock};
use plan::network::key_rotation;
use std::time::Duration;

/// The longest time between two passes. Reports, commands and the age of a key trigger one earlier.
const PERIOD: Duration = Duration::from_secs(86_400);

pub fn start(scope: &Scope, cluster: &Cluster) {
    let cluster = cluster.clone();
    scope.component("keys", async move { base::reconcile::run(cluster.changed(), PERIOD, || advance_rotations(&cluster)).await });
}

async fn advance_rotations(cluster: &Cluster) -> Outcome {
    let (state, now) = (cluster.state(), clock::now());
    if key_rotation::steps(&state, now).is_empty() {
        return key_rotation::next_due(&state, now).map_or(Outcome::Done, |due| Outcome::RequeueAfter(due.duration()));
    }
    if let Err(error) = cluster.transact(&Actor::system("wireguard"), false, stage_steps).await {
        tracing::warn!(%error, "a key rotation cannot take its next step");
        return Outcome::Failed;
    }
    Outcome::RequeueAfter(Duration::ZERO)
}

fn stage_steps(txn: &mut Transaction) -> Result<()> {
    let state = txn.state();
    for server in key_rotation::steps(&state, txn.now()) {
        if state.servers.get(&server.name).is_some_and(|before| before.mesh.rotated != server.mesh.rotated) {
            txn.event(ObjectRef::new(ObjectKind::Server, &server.name), EventReason::KeyRotated, "has a new WireGuard key");
        }
        txn.put(&server)?;
    }
    Ok(())
}
