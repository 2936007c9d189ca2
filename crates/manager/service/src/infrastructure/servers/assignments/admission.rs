//! Decides when a new stream gets its first assignment. After a start of the manager, all agents ask for one at the same time.

use api::Name;
use base::supervise::Scope;
use cluster::Cluster;
use plan::planner::liveness::{arrival_gap, report_grace};
use std::{pin::pin, sync::Arc, time::Duration};
use tokio::{
    sync::Semaphore,
    time::{sleep, timeout},
};

/// The most first assignments that may be unacknowledged. Each is a full copy, which stays in memory until its agent has read it.
const TURNS: usize = 128;
/// How long an agent that does not acknowledge keeps its turn.
const TURN_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The queue of new streams. Cheap to clone.
#[derive(Clone)]
pub(super) struct Admission(Arc<Semaphore>);

impl Default for Admission {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(TURNS)))
    }
}

impl Admission {
    /// Waits until the manager is `informed` or first reports have ceased to arrive, and then for the server's turn.
    pub async fn wait(&self, cluster: &Cluster, server: &Name, informed: impl Future<Output = ()>) {
        let (mut informed, servers) = (pin!(informed), cluster.state().servers.len());
        let (gap, mut reports) = (arrival_gap(servers).duration(), None);
        let mut limit = report_grace(servers).duration().saturating_sub(gap);
        while timeout(limit, &mut informed).await.is_err() {
            let count = cluster.state().reports.len();
            if reports.replace(count) >= Some(count) {
                break;
            }
            limit = gap;
        }
        if servers > TURNS {
            self.take_turn(cluster.clone(), server.clone()).await;
        }
    }

    async fn take_turn(&self, cluster: Cluster, server: Name) {
        let turn = Arc::clone(&self.0).acquire_owned().await;
        let acknowledged = move || cluster.state().reports.get(&server).map(|report| report.generation);
        let (before, begun) = (acknowledged(), base::env::timer());
        // The stream cannot end its own turn, because it does not run while its connection is full.
        Scope::new().job(async move {
            while acknowledged() == before && begun.elapsed() < TURN_TIMEOUT {
                sleep(POLL_INTERVAL).await;
            }
            drop(turn);
        });
    }
}
