//! Services: what instances offer to others, and whether others are led there.

use crate::{
    network::dns_names::address,
    planner::cluster_view::{ClusterView, ObservedState},
    workload::workloads,
};
use api::{
    ClusterState, Name, Timestamp,
    plan::Wanted,
    primitives::name::InstanceId,
    report::{CheckState, Health, InstanceReport, Phase},
    spec::Offers,
    view::{ServiceKind, ServiceView},
};
use std::net::Ipv4Addr;

/// What one instance offers.
pub struct Offering<'a> {
    /// Whose name it goes by: `c1`, `web/3`; a job's while it has no instance.
    pub container: String,
    /// Its server, once it has one.
    pub server: Option<&'a Name>,
    /// What there is.
    pub offers: &'a Offers,
    /// Others may know of it, since its program runs.
    pub running: Option<RunningOffer<'a>>,
}

/// An instance whose program runs.
pub struct RunningOffer<'a> {
    /// The id of the instance. Its replacement has another id, but the same name.
    pub instance: InstanceId,
    /// Where it is reached.
    pub address: Ipv4Addr,
    /// How its health checks see it.
    pub health: CheckState,
    /// Whether others are led to it: the worst of what its checks say.
    pub state: CheckState,
    /// What is said of it.
    pub report: &'a InstanceReport,
}

/// Everybody who offers something, also while they do not run.
pub fn offerings(state: &ClusterState) -> Vec<Offering<'_>> {
    let view = ClusterView::new(state, Timestamp::default());
    let mut all = Vec::new();
    for workload in workloads(state).filter(|workload| *workload.offers() != Offers::default()) {
        let offers = workload.offers();
        let before = all.len();
        for placement in workload.placements().iter().filter(|placement| placement.wanted == Wanted::Run) {
            let is_there = !matches!(view.observe(placement), ObservedState::Lost | ObservedState::NoServer);
            let at =
                workload.template_of(placement).filter(|_| is_there).and_then(|template| address(state, template, placement));
            let running = at.and_then(|address| running_offer(placement.id, view.report(placement)?, offers, address));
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

fn running_offer<'a>(
    instance: InstanceId,
    report: &'a InstanceReport,
    offers: &Offers,
    address: Ipv4Addr,
) -> Option<RunningOffer<'a>> {
    if report.phase != Phase::Running || report.health == Health::Starting {
        return None;
    }
    let health = if report.health == Health::Healthy { CheckState::Passing } else { CheckState::Critical };
    let state = offers.checks.keys().map(|name| check_state(report, name)).max().unwrap_or(health).max(health);
    Some(RunningOffer { instance, address, health, state, report })
}

/// How a check of an instance went. One whose result nobody has heard of yet has not passed.
pub fn check_state(report: &InstanceReport, check: &Name) -> CheckState {
    report.checks.get(check).map_or(CheckState::Critical, |check| check.state)
}

/// The same in lines for people: services first, then checks, each by name.
pub fn services(state: &ClusterState) -> Vec<ServiceView> {
    let mut all: Vec<ServiceView> = offerings(state).iter().flat_map(service_views).collect();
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
        state: own.running.as_ref().map(|open| check_state(open.report, name)),
        output: own.running.as_ref().and_then(|open| open.report.checks.get(name)?.output.clone()),
        ..line(ServiceKind::Check, name)
    });
    services.chain(checks).collect()
}
