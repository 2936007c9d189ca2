//! Derives the service discovery entries of containers and jobs: the services and checks that each instance offers, and their
//! health.

use crate::{
    network::dns_names::address,
    planner::cluster_view::{ClusterView, ObservedState},
    workload::{Workload, workloads},
};
use api::{
    ClusterState, Name, Timestamp,
    cluster::{
        index::{PlacementIndex, WorkloadSpec},
        server::Liveness,
    },
    plan::{Owner, Placement, Wanted},
    primitives::name::InstanceId,
    project::ProjectScope,
    report::{CheckState, Health, InstanceReport, Phase},
    spec::Offers,
    view::{ServiceKind, ServiceView},
};
use std::net::Ipv4Addr;

/// The discovery services and health checks that one instance declares.
pub struct Offering<'a> {
    /// The instance's name, such as `c1` or `web/3`. For a job without instances it is the job's name.
    pub container: String,
    /// The instance's server, once it is placed.
    pub server: Option<&'a Name>,
    /// The services and checks that the spec declares.
    pub offers: &'a Offers,
    /// The address and health of the instance, once it has started. Without them the instance is not discoverable.
    pub running: Option<RunningOffer<'a>>,
}

/// The address and health of a running instance that offers services.
pub struct RunningOffer<'a> {
    /// The id of the instance. An instance that replaces this one has another id, but the same name.
    pub instance: InstanceId,
    /// The address at which the instance is reached.
    pub address: Ipv4Addr,
    /// The result of the instance's own health check.
    pub health: CheckState,
    /// The worst result of the health check and all service checks. It decides whether the instance gets traffic.
    pub state: CheckState,
    /// The agent's latest report about the instance, or `None` if the instance is presumed ready.
    pub report: Option<&'a InstanceReport>,
}

impl<'a> RunningOffer<'a> {
    /// Returns the state and the output of one of the instance's checks.
    pub fn check(&self, name: &Name) -> (CheckState, Option<&'a String>) {
        let Some(report) = self.report else { return (CheckState::Passing, None) };
        // A check without a reported result is critical.
        report.checks.get(name).map_or((CheckState::Critical, None), |check| (check.state, check.output.as_ref()))
    }
}

/// Returns the services and checks of every instance that declares any, including instances that are not running.
pub fn offerings(state: &ClusterState) -> Vec<Offering<'_>> {
    offerings_of(state, workloads(state))
}

fn offerings_of<'a>(state: &'a ClusterState, workloads: impl Iterator<Item = Workload<'a>>) -> Vec<Offering<'a>> {
    let view = ClusterView::new(state, Timestamp::default());
    let mut all = Vec::new();
    for workload in workloads.filter(|workload| *workload.offers() != Offers::default()) {
        let offers = workload.offers();
        let before = all.len();
        for placement in workload.placements().iter().filter(|placement| placement.wanted == Wanted::Run) {
            let is_there = !matches!(view.observe(placement), ObservedState::Lost | ObservedState::NoServer);
            let at =
                workload.template_of(placement).filter(|_| is_there).and_then(|template| address(state, template, placement));
            let running = at.and_then(|address| running_offer(state, placement, offers, address));
            all.push(Offering {
                container: workload.owner().instance_name(placement),
                server: Some(&placement.server),
                offers,
                running,
            });
        }
        if all.len() == before {
            all.push(Offering { container: workload.name.to_string(), server: None, offers, running: None });
        }
    }
    all
}

/// Returns those of the [`offerings`] that run on one server. `index` must be that of `state`.
pub fn offerings_on<'a>(state: &'a ClusterState, index: &'a PlacementIndex, server: &Name) -> Vec<Offering<'a>> {
    if !state.servers.contains_key(server) || state.liveness(server) == Liveness::Lost {
        return Vec::new();
    }
    let running = index.on(server).filter_map(|placed| {
        let (spec, placement) = (placed.spec.as_ref()?, &placed.placement);
        let offers = match spec {
            WorkloadSpec::Container(spec) => &spec.offers,
            WorkloadSpec::Job(spec) => &spec.offers,
        };
        if placement.wanted != Wanted::Run || *offers == Offers::default() {
            return None;
        }
        let address = address(state, spec.template_of(placement)?, placement)?;
        let running = Some(running_offer(state, placement, offers, address)?);
        let container = placed.workload.owner().instance_name(placement);
        Some(Offering { container, server: Some(&placement.server), offers, running })
    });
    running.collect()
}

fn running_offer<'a>(state: &'a ClusterState, one: &Placement, offers: &Offers, address: Ipv4Addr) -> Option<RunningOffer<'a>> {
    let report = state.report_of(one);
    let health = match report {
        None if state.is_presumed_ready(one) => CheckState::Passing,
        Some(report) if report.phase == Phase::Running && report.health != Health::Starting => {
            if report.health == Health::Healthy { CheckState::Passing } else { CheckState::Critical }
        }
        _ => return None,
    };
    let offer = RunningOffer { instance: one.id, address, health, state: health, report };
    Some(RunningOffer { state: offers.checks.keys().map(|name| offer.check(name).0).fold(health, Ord::max), ..offer })
}

/// Lists the services and checks in a scope for display: services first, then checks, each sorted by name.
pub fn services(state: &ClusterState, scope: ProjectScope) -> Vec<ServiceView> {
    let jobs = scope.entries(&state.jobs).map(|(name, _)| Owner::Job(name));
    let containers = scope.entries(&state.containers).map(|(name, _)| Owner::Container(name));
    let own = jobs.chain(containers).filter_map(|owner| Workload::find(state, owner));
    let mut all: Vec<ServiceView> = offerings_of(state, own).iter().flat_map(service_views).collect();
    all.sort_by(|a, b| (a.kind, &a.name, &a.container).cmp(&(b.kind, &b.name, &b.container)));
    all
}

fn service_views(own: &Offering<'_>) -> Vec<ServiceView> {
    let line = |kind, name: &Name| ServiceView {
        kind,
        name: name.to_string(),
        container: Some(own.container.clone()),
        server: own.server.cloned(),
        address: None,
        tags: Vec::new(),
        probe: None,
        state: own.running.as_ref().map(|open| open.state),
        output: None,
    };
    let services = own.offers.services.iter().map(|(name, offer)| ServiceView {
        address: own.running.as_ref().map(|open| format!("{}:{}", open.address, offer.port)),
        tags: offer.tags.clone(),
        ..line(ServiceKind::Service, name)
    });
    let checks = own.offers.checks.iter().map(|(name, check)| ServiceView {
        probe: Some(check.probe.clone()),
        state: own.running.as_ref().map(|open| open.check(name).0),
        output: own.running.as_ref().and_then(|open| open.check(name).1.cloned()),
        ..line(ServiceKind::Check, name)
    });
    services.chain(checks).collect()
}
