//! Decides which counters of which proxies hold a job's requests, and adds their readings up.

use super::frontends::{frontends_of, proxy_instances};
use crate::{
    planner::cluster_view::{ClusterView, ObservedState},
    resource::proxy::backends::{Resolver, autoscaled, proxy_records},
};
use api::{ClusterState, InstanceId, Name, Timestamp, network::request_counters::Counters, resource::lb::Engine};
use programs::proxy::Member;
use std::collections::{BTreeMap, BTreeSet};

/// One proxy instance's running total of the requests to a job. It may start again from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestCounter {
    /// The instance of the load balancer or web server.
    pub source: InstanceId,
    pub total: u64,
}

/// A running proxy instance that counts the requests to a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CountingProxy {
    pub instance: InstanceId,
    pub server: Name,
    /// HAProxy or Nginx.
    pub engine: Engine,
    /// The names of the proxy's counters that belong to the job at the moment.
    pub counters: BTreeSet<String>,
}

/// Whether proxies count a job's requests, because its rule has `requests` or `zero_after`.
pub fn is_counted(state: &ClusterState, job: &Name) -> bool {
    autoscaled::is_counted(state, job)
}

/// Returns the proxy instances in front of each of these jobs that [`is_counted`]. Instances that do not run or whose server is
/// lost are left out, so that they do not keep the others from being used.
pub fn counting_proxies(state: &ClusterState, jobs: &[Name]) -> BTreeMap<Name, Vec<CountingProxy>> {
    let counted = jobs.iter().filter(|job| is_counted(state, job));
    let mut all: BTreeMap<Name, Vec<CountingProxy>> = counted.map(|job| (job.clone(), Vec::new())).collect();
    if all.is_empty() {
        return all;
    }
    let (resolver, view) = (Resolver::new(state), ClusterView::new(state, Timestamp::default()));
    for record in proxy_records(state) {
        let mut found: BTreeMap<&Name, (Engine, BTreeSet<String>)> = BTreeMap::new();
        for frontend in frontends_of(record) {
            let named = autoscaled::named_job(state, &frontend.backend);
            let Some((job, _)) = named.filter(|(job, _)| all.contains_key(&job.name)) else { continue };
            let (engine, counters) = found.entry(&job.name).or_insert_with(|| (frontend.engine(), BTreeSet::new()));
            if *engine == Engine::Haproxy {
                counters.extend(resolver.proxy_members(&frontend.backend).iter().map(Member::name));
            } else {
                counters.insert(job.name.to_string());
            }
        }
        for (job, (engine, counters)) in found {
            let running =
                proxy_instances(state, record).into_iter().filter(|proxy| view.observe(proxy) == ObservedState::Serving);
            all.entry(job.clone()).or_default().extend(running.map(|proxy| CountingProxy {
                instance: proxy.id,
                server: proxy.server.clone(),
                engine,
                counters: counters.clone(),
            }));
        }
    }
    all
}

/// Adds up the readings of one proxy to a total that never falls. HAProxy has a counter for each instance of a job, which goes
/// with the instance and starts again at each reload.
#[derive(Clone, Debug, Default)]
pub struct Tally {
    /// The previous reading of all counters, because one that belongs to no job now may belong to this one later.
    last: Counters,
    total: u64,
}

impl Tally {
    /// Adds what the counters named in `own` have gained since the previous reading, and returns the new total.
    pub fn add(&mut self, reading: &Counters, own: &BTreeSet<String>) -> u64 {
        for (name, now) in reading.iter().filter(|(name, _)| own.contains(*name)) {
            let before = self.last.get(name).copied().filter(|before| before <= now).unwrap_or(0);
            self.total = self.total.saturating_add(now - before);
        }
        self.last.clone_from(reading);
        self.total
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_total_survives_removed_instances_and_reloads() {
        let mut tally = Tally::default();
        let mut add = |reading: &[(&str, u64)], own: &[&str]| {
            let reading = reading.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect();
            tally.add(&reading, &own.iter().map(|name| (*name).to_owned()).collect())
        };
        assert_eq!(add(&[("a", 10), ("other", 500)], &["a"]), 10);
        assert_eq!(add(&[("a", 15), ("b", 3), ("other", 900)], &["a", "b"]), 18, "a new instance counts from 0");
        assert_eq!(add(&[("b", 4), ("other", 900)], &["b"]), 19, "a removed instance takes nothing away");
        assert_eq!(add(&[("b", 4), ("other", 901)], &["b", "other"]), 20, "a reused address brings no old requests");
        assert_eq!(add(&[("b", 2), ("other", 0)], &["b", "other"]), 22, "a reload starts the counters again");
    }
}
