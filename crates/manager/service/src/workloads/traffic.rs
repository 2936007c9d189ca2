//! Reads how many requests the load balancers and sites have passed to jobs with an autoscaling rule or a guard, and how
//! the sites have responded lately.

use crate::infrastructure::agents::Agents;
use api::{
    ClusterState, InstanceId, Name,
    network::request_counters::{CounterQuery, CounterReadings, CounterSource, PATH},
    object::site,
    report::history::{self, Resolution, ServerHistory, StepQuery, column},
    resource::{Kind, Spec, lb::Engine},
};
use base::sync::IgnorePoison as _;
use futures_util::future::join_all;
use plan::traffic::{CountingProxy, RequestCounter, Tally, counting_proxies, guard, is_counted, proxy_instances};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::timeout;

/// How long a server may take to answer. The counters are read once a second.
const READ_TIMEOUT: Duration = Duration::from_millis(900);
/// How many minutes of a site's responses are recent, including the current minute, and how long a server may take to return them.
const RECENT_MINUTES: u64 = 5;
const RESPONSES_TIMEOUT: Duration = Duration::from_secs(3);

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

    /// Returns the responses and the errors of the last five minutes for each site, with one call to each server that serves
    /// one. The key is the host name with the prefix of the site's project. A site is absent if none of its servers answered.
    pub async fn site_responses(&self, state: &ClusterState) -> BTreeMap<String, (u64, u64)> {
        let calls = sites_by_server(state).into_iter().map(|(server, sites)| async move {
            let keys = sites.keys().cloned().collect();
            let query = StepQuery { resolution: Resolution::Minute, last: None, count: RECENT_MINUTES, keys };
            let agent = self.agents.of(state, &server).ok()?;
            let recent: ServerHistory = timeout(RESPONSES_TIMEOUT, agent.post(history::PATH, &query)).await.ok()?.ok()?;
            Some((sites, recent.steps))
        });
        let mut all: BTreeMap<String, (u64, u64)> = BTreeMap::new();
        for (sites, steps) in join_all(calls).await.into_iter().flatten() {
            for (key, name) in sites {
                let (responses, errors) = all.entry(name).or_default();
                for row in steps.iter().filter_map(|step| step.rows.get(&key)) {
                    *responses = responses.saturating_add(row.total(column::REQUESTS) as u64);
                    *errors = errors.saturating_add(row.total(column::ERRORS) as u64);
                }
            }
        }
        all
    }

    async fn read(&self, state: &ClusterState, server: &Name, query: &CounterQuery) -> Option<CounterReadings> {
        let agent = self.agents.of(state, server).ok()?;
        timeout(READ_TIMEOUT, agent.post(PATH, query)).await.ok()?.ok()
    }
}

/// Returns the stored names of the sites that each server serves, by the keys of their rows in the history.
fn sites_by_server(state: &ClusterState) -> BTreeMap<Name, BTreeMap<String, String>> {
    let mut all: BTreeMap<Name, BTreeMap<String, String>> = BTreeMap::new();
    for record in state.records.of_kind(Kind::Webserver) {
        let Spec::Webserver(webserver) = &record.spec else { continue };
        for instance in proxy_instances(state, record) {
            for (host, spec) in &webserver.sites {
                let site = site::reference(spec.project_on(&record.name), host);
                all.entry(instance.server.clone()).or_default().insert(site.path(), site.name);
            }
        }
    }
    all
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
