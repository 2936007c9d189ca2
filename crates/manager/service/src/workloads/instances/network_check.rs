//! The network check, which finds the broken hop between servers or containers.

use super::Instances;
use api::{
    ClusterState, Name, Result,
    cluster::server::Liveness,
    network::{
        connectivity::{ConnectivityProbe, Outcome, PathCheckQuery, PathCheckView},
        paths::{TEST_PATH, TestedPath},
    },
    path,
};
use plan::PathCheck;
use std::{collections::BTreeMap, time::Duration};

/// The timeout for all of one server's connection attempts together.
const CHECK_TIMEOUT: Duration = Duration::from_secs(60);

impl Instances {
    /// Tests the network paths between these ends.
    pub async fn check_network(&self, ends: &PathCheckQuery) -> Result<Vec<PathCheckView>> {
        let state = self.cluster.state_with_liveness().await;
        if let (Some(from), None) = (&ends.from, &ends.to) {
            let agent = self.agents.of(&state, &from.name)?.with_timeout(CHECK_TIMEOUT);
            let paths: Vec<TestedPath> = agent.post(TEST_PATH, &()).await?;
            return Ok(plan::network::paths::test_results(&self.cluster.state(), &from.name, paths));
        }
        let mut by_server: BTreeMap<Name, Vec<PathCheck>> = BTreeMap::new();
        for way in plan::path_checks(&state, ends)? {
            by_server.entry(way.server.clone()).or_default().push(way);
        }
        let tried = by_server.into_iter().map(|(server, ways)| self.check_from_server(&state, server, ways));
        Ok(futures_util::future::join_all(tried).await.concat())
    }

    /// Asks one server to test the network paths that start on it, and evaluates the results.
    async fn check_from_server(&self, state: &ClusterState, server: Name, paths: Vec<PathCheck>) -> Vec<PathCheckView> {
        let attempts: Vec<ConnectivityProbe> = paths.iter().flat_map(PathCheck::probes).cloned().collect();
        let there = state.liveness(&server) == Liveness::Alive;
        let agent = self.agents.of(state, &server).ok().filter(|_| there).map(|agent| agent.with_timeout(CHECK_TIMEOUT));
        let outcomes: Option<Vec<Outcome>> = match agent {
            Some(agent) => agent.post(path::REACH, &attempts).await.ok(),
            None => None,
        };
        let mut rest = outcomes.as_deref();
        let judged = paths.iter().map(|way| {
            let own = rest.and_then(|all| all.split_at_checked(way.probes().count()));
            rest = own.map(|(_, rest)| rest);
            way.diagnose(own.map(|(own, _)| own))
        });
        judged.collect()
    }
}
