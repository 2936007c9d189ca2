//! Reads how many requests the load balancers and sites have passed to jobs with an autoscaling rule or a guard.

use crate::agents::Agents;
use api::{
    ClusterState, InstanceId, Name,
    network::request_counters::{CounterQuery, CounterReadings, CounterSource, PATH},
    resource::lb::Engine,
};
use base::sync::IgnorePoison as _;
use futures_util::future::join_all;
use plan::traffic::{CountingProxy, RequestCounter, Tally, counting_proxies, guard, is_counted};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::timeout;

/// How long a server may take to answer. The counters are read once a second.
const READ_TIMEOUT: Duration = Duration::from_millis(900);

/// The handle on the proxies' request counters. Cheap to clone.
#[derive(Clone)]
pub struct Traffic {
    agents: Agents,
    /// The running totals, by job and proxy instance.
    tallies: Arc<Mutex<BTreeMap<Name, BTreeMap<InstanceId, Tally>>>>,
}

impl Traffic {
    pub fn new(agents: &Agents) -> Self {
        Self { agents: agents.clone(), tallies: Arc::default() }
    }

    /// Returns each running proxy's total of the requests to each of these jobs, with one call to each server that has such a
    /// proxy. A job is absent if one of its proxies did not answer, or if its rule has neither `requests` nor `zero_after`.
    pub async fn requests(&self, state: &ClusterState, jobs: &[Name]) -> BTreeMap<Name, Vec<RequestCounter>> {
        let proxies = counting_proxies(state, jobs);
        let queries = queries(&proxies);
        let answers = join_all(queries.iter().map(|(server, query)| self.read(state, server, query))).await;
        let readings: CounterReadings = answers.into_iter().flatten().flatten().collect();
        let mut tallies = self.tallies.lock().ignore_poison();
        tallies.retain(|job, _| is_counted(state, job));
        let mut totals = BTreeMap::new();
        for (job, proxies) in proxies {
            let own = tallies.entry(job.clone()).or_default();
            own.retain(|id, _| proxies.iter().any(|proxy| proxy.instance == *id));
            let counter = |proxy: &CountingProxy| {
                let reading = readings.get(&proxy.instance)?;
                let total = own.entry(proxy.instance).or_default().add(reading, &proxy.counters);
                Some(RequestCounter { source: proxy.instance, total })
            };
            let counters: Option<Vec<_>> = proxies.iter().map(counter).collect();
            totals.extend(counters.map(|counters| (job, counters)));
        }
        totals
    }

    /// Reads the counters of a guard's trial from the web servers in front of a job. Those that do not answer are left out.
    pub async fn trial_counters(&self, state: &ClusterState, job: &Name, trial: &guard::Trial) -> CounterReadings {
        let query = |id: InstanceId| CounterQuery::from([(id, CounterSource::Nginx(trial.counters()))]);
        let queries: Vec<_> = guard::web_servers(state, job).into_iter().map(|own| (&own.server, query(own.id))).collect();
        join_all(queries.iter().map(|(server, query)| self.read(state, server, query)))
            .await
            .into_iter()
            .flatten()
            .flatten()
            .collect()
    }

    async fn read(&self, state: &ClusterState, server: &Name, query: &CounterQuery) -> Option<CounterReadings> {
        let agent = self.agents.of(state, server).ok()?;
        timeout(READ_TIMEOUT, agent.post(PATH, query)).await.ok()?.ok()
    }
}

/// Returns the query for each server.
fn queries(proxies: &BTreeMap<Name, Vec<CountingProxy>>) -> BTreeMap<Name, CounterQuery> {
    let mut queries: BTreeMap<Name, CounterQuery> = BTreeMap::new();
    for (job, proxies) in proxies {
        for proxy in proxies {
            let new =
                if proxy.engine == Engine::Haproxy { CounterSource::Haproxy } else { CounterSource::Nginx(BTreeSet::new()) };
            if let CounterSource::Nginx(jobs) =
                queries.entry(proxy.server.clone()).or_default().entry(proxy.instance).or_insert(new)
            {
                jobs.insert(job.clone());
            }
        }
    }
    queries
}
