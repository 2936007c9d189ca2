//! Services: what instances offer to others, and whether others are led there.

use crate::{
    look::{Look, Sight},
    names::address,
    workload::expand,
};
use api::{
    Name, Snapshot, Timestamp,
    name::InstanceId,
    plan::Wanted,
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
    pub open: Option<Open<'a>>,
}

/// An instance whose program runs.
pub struct Open<'a> {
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
pub fn offerings(snapshot: &Snapshot) -> Vec<Offering<'_>> {
    let look = Look::new(snapshot, Timestamp::default());
    let mut all = Vec::new();
    for workload in expand(snapshot).filter(|workload| *workload.offers() != Offers::default()) {
        let offers = workload.offers();
        let before = all.len();
        for placement in workload.placements().iter().filter(|placement| placement.wanted == Wanted::Run) {
            let is_there = !matches!(look.sight(placement), Sight::Lost | Sight::NoServer);
            let at =
                workload.template_of(placement).filter(|_| is_there).and_then(|template| address(snapshot, template, placement));
            let open = at.and_then(|address| open(placement.id, look.report(placement)?, offers, address));
            all.push(Offering { container: workload.owner().instance(placement), server: Some(&placement.server), offers, open });
        }
        if all.len() == before {
            all.push(Offering { container: workload.name.to_string(), server: None, offers, open: None });
        }
    }
    all
}

fn open<'a>(instance: InstanceId, report: &'a InstanceReport, offers: &Offers, address: Ipv4Addr) -> Option<Open<'a>> {
    if report.phase != Phase::Running || report.health == Health::Starting {
        return None;
    }
    let health = if report.health == Health::Healthy { CheckState::Passing } else { CheckState::Critical };
    let state = offers.checks.keys().map(|name| found(report, name)).max().unwrap_or(health).max(health);
    Some(Open { instance, address, health, state, report })
}

/// How a check of an instance went. One whose result nobody has heard of yet has not passed.
pub fn found(report: &InstanceReport, check: &Name) -> CheckState {
    report.checks.get(check).map_or(CheckState::Critical, |check| check.state)
}

/// The same in lines for people: services first, then checks, each by name.
pub fn services(snapshot: &Snapshot) -> Vec<ServiceView> {
    let mut all: Vec<ServiceView> = offerings(snapshot).iter().flat_map(lines).collect();
    all.sort_by(|a, b| (a.kind, &a.name, &a.container).cmp(&(b.kind, &b.name, &b.container)));
    all
}

fn lines(own: &Offering<'_>) -> Vec<ServiceView> {
    let line = |kind, name: &Name| ServiceView {
        kind,
        name: name.to_string(),
        container: Some(own.container.clone()),
        server: own.server.cloned(),
        address: None,
        tags: Vec::new(),
        probe: None,
        state: own.open.as_ref().map(|open| open.state),
        output: None,
    };
    let services = own.offers.services.iter().map(|(name, offer)| ServiceView {
        address: own.open.as_ref().map(|open| format!("{}:{}", open.address, offer.port)),
        tags: offer.tags.clone(),
        ..line(ServiceKind::Service, name)
    });
    let checks = own.offers.checks.iter().map(|(name, check)| ServiceView {
        probe: Some(check.probe.clone()),
        state: own.open.as_ref().map(|open| found(open.report, name)),
        output: own.open.as_ref().and_then(|open| open.report.checks.get(name)?.output.clone()),
        ..line(ServiceKind::Check, name)
    });
    services.chain(checks).collect()
}
