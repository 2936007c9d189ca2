//! Databases: renews their certificates, and gives an operation to each upgrade that has none.

use admit::Actor;
use base::{
    reconcile::{Outcome, run},
    supervise::Scope,
};
use cluster::Cluster;
use service::managed::databases::Databases;
use std::time::Duration;

/// The longest time between two passes. Certificates are renewed months before they expire.
const PERIOD: Duration = Duration::from_secs(600);

pub fn start(scope: &Scope, cluster: &Cluster, databases: &Databases) {
    let (cluster, databases) = (cluster.clone(), databases.clone());
    scope.component("databases", async move { run(cluster.changed(), PERIOD, || pass(&databases)).await });
}

async fn pass(databases: &Databases) -> Outcome {
    let (actor, mut outcome) = (Actor::system("databases"), Outcome::Done);
    if let Err(error) = databases.adopt_upgrades(&actor).await {
        tracing::warn!(%error, "the operation of a database upgrade is not stored");
        outcome = Outcome::Failed;
    }
    for name in databases.due_for_renewal() {
        if let Err(error) = databases.renew_certificate(&actor, &name).await {
            tracing::warn!(%error, %name, "the certificate of a database is not renewed");
            outcome = Outcome::Failed;
        }
    }
    outcome
}
