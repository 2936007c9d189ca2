//! Fetches the agents' reports for a manager without a quorum, with which no agent has a session.

use super::Managers;
use api::{Name, cluster::server::Liveness, path, report::Report};
use futures_util::{StreamExt as _, stream};
use std::time::Duration;

/// How long an agent may take to send its report, and the shortest pause between two rounds.
const PERIOD: Duration = Duration::from_secs(2);
/// How many agents are asked at once.
const MAX_CONCURRENT_CALLS: usize = 64;

impl Managers {
    /// Keeps the cached reports and liveness current, until it is dropped.
    pub async fn poll_reports(self) {
        loop {
            let (began, names) = (base::env::timer(), Vec::from_iter(self.cluster.state().servers.keys().cloned()));
            stream::iter(names).for_each_concurrent(MAX_CONCURRENT_CALLS, |name| self.fetch_report(name)).await;
            tokio::time::sleep(began.elapsed().max(PERIOD)).await;
        }
    }

    async fn fetch_report(&self, name: Name) {
        let report = async { self.agent(&name)?.with_timeout(PERIOD).get::<Report>(path::REPORT).await }.await;
        let stored = report.ok().filter(|report| report.server == name).map(|report| self.cluster.cache().set_report(report));
        self.cluster.cache().set_liveness(&name, if stored.is_some() { Liveness::Alive } else { Liveness::Lost });
    }
}
