//! Reads the counters of autoscaled jobs from the agents and proxies. Each server gets one request for all its instances.

use crate::{infrastructure::agents::Agents, workloads::traffic::Traffic};
use api::{
    ClusterState, InstanceId, Name,
    cluster::server::Liveness,
    resource::{
        Autoscaler,
        autoscaler::{LOAD_PATH, LoadQuery, LoadReading},
    },
    spec::JobSpec,
};
use futures_util::future::join_all;
use plan::autoscale::{ObservedJob, Readings};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::timeout;

/// The longest wait for an agent. One that is slower delays every sample, and its instances count as not measured.
const AGENT_TIMEOUT: Duration = Duration::from_millis(1_400);

/// A job whose load is read.
pub(super) struct Polled<'a> {
    pub spec: &'a JobSpec,
    pub rule: &'a Autoscaler,
    pub job: ObservedJob,
}

/// Returns the readings of each job, in the order of `jobs`.
pub(super) async fn read(agents: &Agents, traffic: &Traffic, state: &ClusterState, jobs: &[Polled<'_>]) -> Vec<Readings> {
    let mut proxied = Vec::new();
    let mut queries: BTreeMap<Name, Vec<LoadQuery>> = BTreeMap::new();
    for Polled { spec, rule, job } in jobs {
        if rule.requests.is_some() || rule.zero_after.is_some() {
            proxied.push(spec.name.clone());
        }
        let connections = rule.connections.is_some() || rule.zero_after.is_some();
        if connections || rule.cpu.is_some() || rule.memory.is_some() {
            for one in &job.serving {
                queries.entry(one.server.clone()).or_default().push(LoadQuery { id: one.id, connections });
            }
        }
    }
    let asked: Vec<_> = queries.iter().map(|(server, own)| read_server(agents, state, server, own)).collect();
    let counted = async { if proxied.is_empty() { BTreeMap::new() } else { traffic.requests(state, &proxied).await } };
    let (answers, mut requests) = tokio::join!(join_all(asked), counted);
    let mut all: BTreeMap<InstanceId, LoadReading> = answers.into_iter().flatten().flatten().collect();
    let of_job = |Polled { spec, job, .. }: &Polled<'_>| Readings {
        instances: job.serving.iter().filter_map(|one| all.remove_entry(&one.id)).collect(),
        requests: requests.remove(&spec.name),
    };
    jobs.iter().map(of_job).collect()
}

async fn read_server(
    agents: &Agents,
    state: &ClusterState,
    server: &Name,
    queries: &[LoadQuery],
) -> Option<BTreeMap<InstanceId, LoadReading>> {
    let agent = agents.of(state, server).ok().filter(|_| state.liveness(server) == Liveness::Alive)?;
    let answer = timeout(AGENT_TIMEOUT, agent.post(LOAD_PATH, &queries)).await.ok()?;
    answer.inspect_err(|error| tracing::debug!(%server, %error, "cannot read the load of instances")).ok()
}
