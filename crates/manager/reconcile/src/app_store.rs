//! Records the server of each of an app's containers, because the data stays there after the container is removed and is needed
//! when the app is installed again.

use admit::Actor;
use api::{
    ClusterState, Name,
    cluster::app::{AppPart, AppRecord},
};
use base::{reconcile::Outcome, supervise::Scope};
use cluster::Cluster;
use std::time::Duration;

/// The longest time between two passes. A change of the cached state triggers one earlier, but at most every [`MIN_INTERVAL`].
const PERIOD: Duration = Duration::from_secs(30);
const MIN_INTERVAL: Duration = Duration::from_millis(200);

pub fn start(scope: &Scope, cluster: &Cluster) {
    let cluster = cluster.clone();
    scope.component("app servers", async move {
        let mut updates = cluster.subscribe();
        loop {
            let due = is_due(&updates.borrow_and_update().state);
            if due && record_servers(&cluster).await == Outcome::Failed {
                tracing::warn!("cannot record the servers of apps yet");
            }
            tokio::time::sleep(MIN_INTERVAL).await;
            let _ = tokio::time::timeout(PERIOD, updates.changed()).await;
        }
    });
}

fn is_due(state: &ClusterState) -> bool {
    state.apps.values().flat_map(|record| &record.parts).any(|part| new_home(state, part).is_some())
}

/// Returns the server of one of an app's containers, if the app's record has no server for it or a different one. The data
/// follows the container in a move or a database promotion. A recorded server is not replaced if the container mounts none of the
/// recorded volumes.
fn new_home<'a>(state: &'a ClusterState, part: &AppPart) -> Option<&'a Name> {
    let spec = state.containers.get(&part.container)?;
    let placement = state.container_plans.get(&part.container)?.placement.as_ref().filter(|one| one.belongs_to(spec.created))?;
    let has_data = || spec.template.volumes().any(|volume| part.volumes.contains_key(volume));
    part.server.as_ref().is_none_or(|known| *known != placement.server && has_data()).then_some(&placement.server)
}

async fn record_servers(cluster: &Cluster) -> Outcome {
    let names: Vec<Name> = cluster.state().apps.keys().cloned().collect();
    let (actor, mut outcome) = (Actor::system("apps"), Outcome::Done);
    for name in names {
        let recorded = cluster
            .transact(&actor, false, |txn| with_current_servers(&txn.state(), &name).map_or(Ok(()), |record| txn.put(&record)));
        if recorded.await.is_err() {
            outcome = Outcome::Failed;
        }
    }
    outcome
}

/// Returns the app's record with the current servers of its containers, or `None` if none has changed.
fn with_current_servers(state: &ClusterState, name: &Name) -> Option<AppRecord> {
    let mut record = state.apps.get(name)?.as_ref().clone();
    let mut news = false;
    for part in &mut record.parts {
        if let Some(server) = new_home(state, part) {
            (part.server, news) = (Some(server.clone()), true);
        }
    }
    news.then_some(record)
}
