//! Checks the sites in rounds, and tries each upgrade on the pages of its job's sites.

use base::supervise::Scope;
use cluster::{CachedState, Cluster};
use plan::site_health::{Monitor, has_work, upgrades_on_trial};
use service::{
    infrastructure::agents::Agents,
    managed::site_checks::SiteChecks,
    workloads::{jobs::guard::may_have_trials, traffic::Traffic},
};
use std::{collections::BTreeSet, time::Duration};
use tokio::time::{sleep, sleep_until};

/// The time from the start of one round to the start of the next.
const ROUND: Duration = Duration::from_secs(10);
/// How often new upgrades are looked for while an operation may be starting one.
const TRIAL_INTERVAL: Duration = Duration::from_millis(500);

pub fn start(scope: &Scope, cluster: &Cluster, agents: &Agents, traffic: &Traffic) {
    let checks = SiteChecks::new(cluster, agents, traffic);
    scope.component("site checks", check_sites(cluster.clone(), checks.clone()));
    scope.component("page trials", try_upgrades(scope.clone(), cluster.clone(), checks));
}

async fn check_sites(cluster: Cluster, checks: SiteChecks) -> Result<(), String> {
    // Until the servers have reported, no web server appears to run.
    cluster.wait_for_reports().await;
    let (mut monitor, mut next) = (Monitor::default(), base::env::timer());
    loop {
        sleep_until(next).await;
        cluster.wait_for(|cached| has_work(&cached.state).then_some(())).await;
        next = base::env::timer() + ROUND;
        checks.check_sites(&mut monitor).await;
    }
}

async fn try_upgrades(scope: Scope, cluster: Cluster, checks: SiteChecks) -> Result<(), String> {
    cluster.wait_for_reports().await;
    let mut known = BTreeSet::new();
    loop {
        // The first pass also finds the upgrades that an earlier leader has left waiting.
        let current = BTreeSet::from_iter(upgrades_on_trial(&cluster.state()));
        for upgrade in current.difference(&known) {
            let (checks, upgrade) = (checks.clone(), upgrade.clone());
            scope.critical_job("page trial", async move { checks.try_upgrade(&upgrade).await });
        }
        known = current;
        cluster.wait_for(|cached: &CachedState| (may_have_trials(cached) && has_work(&cached.state)).then_some(())).await;
        sleep(TRIAL_INTERVAL).await;
    }
}
