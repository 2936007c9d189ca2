//! Queries running managed services for their state, and checks whether they would accept a change.

pub mod certificates;
mod checks;
mod history;
mod routed_addresses;

use crate::{
    infrastructure::{agents::Agents, provider::ProviderPrograms},
    state::view,
};
use api::{
    ClusterState, Error, Name, Result, Target,
    cluster::server::Liveness,
    network::{
        connectivity::{ATTEMPTS_MAX, ConnectivityProbe, Outcome, ProbeKind},
        request_chain::{self, Chain, ChainHistory, Status},
        request_counters::{self, CounterQuery, CounterReadings, CounterSource},
    },
    path,
    plan::Placement,
    project::ProjectScope,
    resource::{Record, Spec, frontend::https::CertificateView, lb::Engine},
    stream::ExecRequest,
};
use base::sync::IgnorePoison as _;
use cluster::{Cluster, clock};
use futures_util::future::join_all;
use plan::{ChainBuilder, ProbeResults, RouteStatus};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddrV4,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::timeout;
use wire::{Upgraded, framing::exec::CommandExit};

/// The timeout for a container's status query.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for reading a proxy's request counters.
const COUNTER_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for a configuration check, and for probes.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);
/// The subcommands of a control script that show whether its program works. They have priority over the program's clients.
const PROBES: [&str; 5] = ["status", "standby", "last_commit", "is_complete", "test_commit"];
/// The exit code with which a script rejects a configuration (`EX_CONFIG` of sysexits.h).
pub(crate) const EXIT_BAD_CONFIG: i32 = 78;

/// Returns the placement of a managed service's container.
pub fn placement<'a>(state: &'a ClusterState, name: &Name) -> Result<&'a Placement> {
    Ok(admit::target::resolve(state, &Target { server: None, name: name.clone(), slot: None })?.1)
}

/// The handle on the running programs of load balancers, web servers, databases and floating IPs. Cheap to clone.
#[derive(Clone)]
pub struct ManagedServices {
    cluster: Cluster,
    pub(crate) agents: Agents,
    histories: Arc<Mutex<history::Histories>>,
    programs: ProviderPrograms,
    /// What the providers of floating IPs have answered, by the name of the resource.
    routes: Arc<Mutex<BTreeMap<Name, RouteStatus>>>,
}

impl ManagedServices {
    pub fn new(cluster: &Cluster, agents: &Agents, programs: ProviderPrograms) -> Self {
        Self { cluster: cluster.clone(), agents: agents.clone(), histories: Arc::default(), programs, routes: Arc::default() }
    }

    /// Returns the handle on the programs of providers.
    pub const fn programs(&self) -> &ProviderPrograms {
        &self.programs
    }

    /// Lists the certificates of sites, load balancers and databases.
    pub fn certificates(&self, scope: ProjectScope) -> Vec<CertificateView> {
        certificates::list_in(&self.cluster.state(), scope)
    }

    /// Starts a managed container's control script with these arguments, and returns the stream to it.
    pub async fn open(&self, container: &Name, arguments: &[&str]) -> Result<Upgraded> {
        let state = self.cluster.state();
        let at = placement(&state, container)?;
        let command = request_chain::control_command(arguments);
        let urgent = arguments.first().is_some_and(|verb| PROBES.contains(verb));
        let request = ExecRequest { container: None, stdin: true, urgent, ..ExecRequest::new(container.clone(), command) };
        self.agents.of(&state, &at.server)?.upgrade(&format!("{}/{}/exec", path::INSTANCES, at.id), &request).await
    }

    /// Runs a subcommand of a managed container's control script, and returns its exit status and output.
    pub async fn run(&self, container: &Name, verb: &str, input: &[u8]) -> Result<(CommandExit, Vec<u8>)> {
        let (stream, mut output) = (self.open(container, &[verb]).await?, Vec::new());
        Ok((wire::framing::exec::run(stream, input, &mut output).await?, output))
    }

    async fn run_probes(&self, server: &Name, attempts: Vec<ConnectivityProbe>) -> Result<Vec<Outcome>> {
        self.agents.of(&self.cluster.state(), server)?.with_timeout(CHECK_TIMEOUT).post(path::REACH, &attempts).await
    }

    /// Like [`Self::chain`], for the managed service with this name.
    pub async fn chain_of(&self, scope: ProjectScope, name: &Name, host: Option<&str>) -> Result<Chain> {
        let record = self.find_record(scope, name)?;
        self.cluster.wait_for_reports().await;
        Ok(self.chain(&self.cluster.state(), &record, host).await)
    }

    fn find_record(&self, scope: ProjectScope, name: &Name) -> Result<Arc<Record>> {
        let absent = || Error::not_found(format!("no load balancer, web server, database or floating IP {name}"));
        let stored = admit::sites::resolve(&self.cluster.state(), scope, name.clone());
        Ok(admit::sites::restricted(self.cluster.state().records.managed(&stored).ok_or_else(absent)?, scope))
    }

    /// Returns a service's latest chain and recent traffic. Clients that ask at about the same time share one probe.
    pub async fn history_of(&self, scope: ProjectScope, name: &Name, host: Option<&str>) -> Result<ChainHistory> {
        let record = self.find_record(scope, name)?;
        let subject = history::Subject { scope, name: name.clone(), created: record.created, host: host.map(str::to_owned) };
        let shared = self.histories.lock().ignore_poison().of(subject);
        let mut recorder = shared.lock().await;
        if recorder.is_due(clock::now()) {
            let chain = self.chain_of(scope, name, host).await?;
            let counters = self.read_counters(&record).await;
            recorder.record(chain, counters, clock::now());
        }
        Ok(recorder.history.clone())
    }

    /// Reads the request counters of an HAProxy load balancer. Instances that do not answer are left out.
    async fn read_counters(&self, record: &Record) -> CounterReadings {
        let (state, mut all) = (self.cluster.state(), CounterReadings::new());
        if !matches!(&record.spec, Spec::Lb(lb) if lb.engine == Engine::Haproxy) {
            return all;
        }
        for proxy in plan::traffic::proxy_instances(&state, record) {
            let Ok(agent) = self.agents.of(&state, &proxy.server) else { continue };
            let query = CounterQuery::from([(proxy.id, CounterSource::Haproxy)]);
            let read = timeout(COUNTER_TIMEOUT, agent.post::<_, CounterReadings>(request_counters::PATH, &query)).await;
            all.extend(read.ok().and_then(Result::ok).unwrap_or_default());
        }
        all
    }

    /// Probes a managed service, and returns the state of each hop that a request to it passes through.
    pub async fn chain(&self, state: &ClusterState, record: &Record, host: Option<&str>) -> Chain {
        let runs = view::record_containers(state, record);
        let picture = ChainBuilder { state, record, runs: &runs, host, now: cluster::clock::now() };
        let statuses = join_all(runs.iter().filter(|runs| runs.serves).map(|runs| self.status(&runs.name)));
        let (statuses, probes) = tokio::join!(statuses, self.probe_backends(&picture, picture.probe_targets()));
        let route = self.routes.lock().ignore_poison().get(&record.name).cloned().unwrap_or_default();
        picture.build(&ProbeResults {
            statuses: statuses.into_iter().flatten().collect(),
            probes: probes.unwrap_or_default(),
            route,
        })
    }

    pub(crate) async fn status(&self, container: &Name) -> Option<(Name, Status)> {
        let (_, output) = timeout(STATUS_TIMEOUT, self.run(container, "status", &[])).await.ok()?.ok()?;
        Some((container.clone(), serde_json::from_slice(&output).ok()?))
    }

    /// Probes the backends from where the load balancer itself connects: its container or its server.
    pub(crate) async fn probe_backends(
        &self,
        picture: &ChainBuilder<'_>,
        targets: BTreeSet<SocketAddrV4>,
    ) -> Option<BTreeMap<SocketAddrV4, Outcome>> {
        let (state, targets) = (picture.state, Some(targets).filter(|targets| !targets.is_empty())?);
        let (server, from) = match state.forwards.get(&picture.record.name) {
            Some(own) => {
                (state.servers.keys().find(|server| own.is_on(server) && state.liveness(server) == Liveness::Alive)?, None)
            }
            None => placement(state, &picture.main_containers().find(|runs| runs.serves)?.name)
                .ok()
                .map(|at| (&at.server, Some(at.id)))?,
        };
        let attempts =
            targets.iter().take(ATTEMPTS_MAX).map(|to| ConnectivityProbe { from, what: ProbeKind::Connect(*to) }).collect();
        Some(targets.into_iter().zip(self.run_probes(server, attempts).await.ok()?).collect())
    }
}
