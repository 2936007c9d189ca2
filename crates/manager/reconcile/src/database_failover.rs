//! Watches each database with automatic fail-over in a task of its own, so that one that does not answer delays no other.

use api::{Name, cluster::event::EventReason, object::ObjectRef, resource::Kind};
use base::{
    reconcile::{Outcome, run},
    supervise::Scope,
    sync::IgnorePoison as _,
};
use cluster::Cluster;
use service::managed::databases::{Databases, Watch};
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::sleep;

/// The longest time between two passes. Every change in the cluster triggers one earlier.
const PERIOD: Duration = Duration::from_secs(86_400);
/// The pause after a step that has failed.
const RETRY_DELAY: Duration = Duration::from_millis(500);
/// The number of failed steps in a row that become an event. Single failures are normal while a replica catches up.
const REPORTED_FAILURES: u32 = 20;

#[derive(Clone)]
struct Reconciler {
    scope: Scope,
    cluster: Cluster,
    databases: Databases,
    watched: Arc<Mutex<BTreeSet<Name>>>,
}

pub fn start(scope: &Scope, cluster: &Cluster, databases: &Databases) {
    let own =
        Reconciler { scope: scope.clone(), cluster: cluster.clone(), databases: databases.clone(), watched: Arc::default() };
    scope.component(
        "database-failover",
        async move { run(own.cluster.changed(), PERIOD, || std::future::ready(own.pass())).await },
    );
}

impl Reconciler {
    fn pass(&self) -> Outcome {
        let state = self.cluster.state();
        for (record, _) in plan::db_failover::automatic(&state) {
            if self.watched.lock().ignore_poison().insert(record.name.clone()) {
                self.scope.critical_job("database", self.clone().watch(record.name.clone()));
            }
        }
        Outcome::Done
    }

    async fn watch(self, name: Name) {
        let (mut watch, mut failures) = (Watch::default(), 0_u32);
        loop {
            // The future is boxed because it holds several cluster states, which is too much for a thread's stack.
            let outcome = Box::pin(self.databases.supervise(&name, &mut watch)).await;
            failures = if outcome.is_ok() { 0 } else { failures.saturating_add(1) };
            match outcome {
                Ok(None) => break,
                Ok(Some(pause)) => sleep(pause).await,
                Err(error) => {
                    tracing::debug!(%error, %name, "a step of a database's fail-over has failed");
                    if failures == REPORTED_FAILURES {
                        let (actor, object) = (admit::Actor::system("databases"), ObjectRef::new(Kind::Db, &name));
                        self.cluster.record(&actor, object, EventReason::FailoverBlocked, error.message);
                    }
                    sleep(RETRY_DELAY).await;
                }
            }
        }
        self.databases.forget_lease(&name);
        self.watched.lock().ignore_poison().remove(&name);
        self.cluster.changed().wake();
    }
}
