//! Explains why an instance fits on no server, with the number of servers for each reason. This scans every server, so it runs
//! only after a search has failed.

use super::{
    SchedulingContext, Slot,
    filter::{Reason, fit},
    gpus,
};
use crate::schedule::fleet::Unschedulable;
use api::{
    Bytes, Cpu,
    cluster::server::BUILDS_LABEL,
    plan::{Exclusion, Shortage, WaitReason, WaitReasons},
    spec::PortRange,
};
use std::{collections::BTreeSet, net::Ipv4Addr};

/// The maximum number of port owners that a message about a port conflict lists.
const OWNERS_MAX: usize = 3;

/// One reason why an instance cannot be placed, with the servers that it rules out.
struct Rejection<'v> {
    reason: Reason<'v>,
    servers: Vec<usize>,
}

/// The default advice when no server has enough capacity.
pub(crate) const ADD_SERVER: &str = "add a server: roost server add <name> <address>";

/// An explanation of why an instance fits on no server.
#[derive(Clone, Default)]
pub(crate) struct PlacementFailure {
    pub reasons: WaitReasons,
    /// Advice on what the user can do to get the instance placed.
    pub fix: Option<String>,
}

/// Explains why no server fits, with one line per reason and the most frequent first. Examples are
/// `3 servers: not enough memory (largest free: 11.2G on s3; each instance asks for 64G)` and `1: draining`. Servers that fit are
/// not counted.
pub(crate) fn explain(view: SchedulingContext<'_, '_>, slot: &Slot) -> PlacementFailure {
    if view.fleet.hosts.is_empty() {
        return PlacementFailure { reasons: WaitReason::NoServers.into(), fix: Some(ADD_SERVER.to_owned()) };
    }
    let mut counts = rejections(view, slot);
    counts.sort_by_key(|count| std::cmp::Reverse(count.servers.len()));
    let mut lines = Vec::new();
    for count in &counts {
        let line = WaitReason::Excluded { servers: count.servers.len(), first: lines.is_empty(), why: exclusion(view, count) };
        // The lines are stored, and release 0.2.0 can decode this reason only as a sentence.
        let is_new = matches!(
            count.reason,
            Reason::Unschedulable(Unschedulable::DiskFailing)
                | Reason::Gpus(_)
                | Reason::NoMemoryController
                | Reason::ReservedForBuilds
        );
        lines.push(if is_new { WaitReason::Text(line.to_string()) } else { line });
    }
    PlacementFailure { fix: (!lines.is_empty()).then(|| suggest_fix(view, &counts)), reasons: WaitReasons(lines) }
}

/// Returns the advice that is likely to get the instance placed soonest.
fn suggest_fix(view: SchedulingContext<'_, '_>, counts: &[Rejection<'_>]) -> String {
    let host = |server: usize| &view.fleet.hosts[server];
    let is_down = |why: Unschedulable| !matches!(why, Unschedulable::Draining | Unschedulable::Cordoned);
    let repair = |server: usize| format!("repair the disk of {}", host(server).spec.name);
    let advice = |count: &Rejection<'_>| match count.reason {
        Reason::Data(home) if host(home).unschedulable == Some(Unschedulable::DiskFailing) => Some((0, repair(home))),
        Reason::Unschedulable(Unschedulable::DiskFailing) => Some((3, repair(*count.servers.first()?))),
        Reason::Data(home) if host(home).unschedulable.is_some_and(is_down) => {
            Some((0, format!("start {} again, which has its data", host(home).spec.name)))
        }
        Reason::Unschedulable(why) if is_down(why) => {
            let listed = view.request.allowed.as_ref()?;
            let server = count.servers.iter().find(|server| listed.contains(server))?;
            Some((1, format!("start {} again, which is among the servers asked for", host(*server).spec.name)))
        }
        Reason::Volume(affinity) => Some((0, format!("see: roost volume show {}", affinity.volume))),
        Reason::Gpus(shortage) => Some((gpus::rank(shortage), gpus::remedy(shortage, &host(*count.servers.first()?).spec.name))),
        Reason::Memory => Some((1, format!("try a smaller --memory, or {ADD_SERVER}"))),
        Reason::Cpu => Some((2, format!("try a smaller --cpu, or {ADD_SERVER}"))),
        Reason::Unschedulable(Unschedulable::Draining) => {
            Some((3, format!("let a server take instances again: roost server undrain <server>, or {ADD_SERVER}")))
        }
        Reason::Unschedulable(Unschedulable::Cordoned) => {
            Some((3, format!("let a server take instances again: roost server uncordon <server>, or {ADD_SERVER}")))
        }
        Reason::OldAgent => Some((3, format!("upgrade Roost on {}", host(*count.servers.first()?).spec.name))),
        Reason::NoMemoryController => {
            Some((3, format!("leave out --memory, or run on {}: roost doctor", host(*count.servers.first()?).spec.name)))
        }
        Reason::Port(..) => Some((4, format!("publish another port, or {ADD_SERVER}"))),
        Reason::Label(key, value) => {
            Some((5, format!("give a server the label: roost server set <server> {key}={value}, or {ADD_SERVER}")))
        }
        Reason::PerServer(_) => Some((6, format!("allow more on each server with -r, or {ADD_SERVER}"))),
        Reason::Platform(unmet, _) => Some((7, unmet.remedy(&host(*count.servers.first()?).spec.name))),
        Reason::ReservedForBuilds => {
            let name = &host(*count.servers.first()?).spec.name;
            Some((8, format!("let a build server take instances: roost server set {name} {BUILDS_LABEL}=false, or {ADD_SERVER}")))
        }
        _ => None,
    };
    let first = counts.iter().filter_map(advice).min_by_key(|(order, _)| *order);
    first.map_or_else(|| ADD_SERVER.to_owned(), |(_, advice)| advice)
}

/// Joins the lines from [`explain`] into one clause.
pub(crate) fn summary(lines: &[impl ToString]) -> String {
    lines.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

fn rejections<'v>(view: SchedulingContext<'v, '_>, slot: &Slot) -> Vec<Rejection<'v>> {
    let mut counts: Vec<Rejection<'_>> = Vec::new();
    for server in 0..view.fleet.hosts.len() {
        // A slot of a global job belongs to one server, so the others say nothing about it.
        let is_relevant = !view.request.rules.global || slot.homes.contains(&server);
        let Some(reason) = fit(view, server, slot).err().filter(|_| is_relevant) else { continue };
        match counts.iter_mut().find(|count| count.reason == reason) {
            Some(count) => count.servers.push(server),
            None => counts.push(Rejection { reason, servers: vec![server] }),
        }
    }
    counts
}

fn exclusion(view: SchedulingContext<'_, '_>, count: &Rejection<'_>) -> Exclusion {
    let name_of = |server: usize| view.fleet.hosts[server].spec.name.clone();
    let address = view.request.address.unwrap_or(Ipv4Addr::UNSPECIFIED);
    match count.reason {
        Reason::Unschedulable(Unschedulable::Lost) => Exclusion::Lost,
        Reason::Unschedulable(Unschedulable::Away) => Exclusion::AgentAway,
        Reason::Unschedulable(Unschedulable::Unknown) => Exclusion::NoReport,
        Reason::Unschedulable(Unschedulable::DiskFailing) => Exclusion::DiskFailing,
        Reason::Unschedulable(Unschedulable::Draining) => Exclusion::Draining,
        Reason::Unschedulable(Unschedulable::Cordoned) => Exclusion::Cordoned,
        Reason::OldAgent => Exclusion::OldAgent,
        Reason::NoMemoryController => Exclusion::NoMemoryController,
        Reason::ReservedForBuilds => Exclusion::ReservedForBuilds,
        Reason::NoIsolation => Exclusion::NoIsolation,
        Reason::NotSelected => Exclusion::NotSelected,
        Reason::Topology(why) => why.clone(),
        Reason::NotListed => Exclusion::NotListed,
        Reason::Platform(unmet, own) => unmet.mismatch(own),
        Reason::Volume(affinity) => Exclusion::Volumes { names: vec![affinity.volume.to_owned()], on: affinity.servers.clone() },
        Reason::Data(home) => {
            let names = view.request.volumes.iter().copied().map(str::to_owned).collect();
            Exclusion::Volumes { names, on: vec![name_of(home)] }
        }
        Reason::Label(key, value) => Exclusion::Label { key: key.to_owned(), value: value.to_owned() },
        Reason::Group(anchor) => {
            let group = view.request.rules.group.as_ref().map_or("", |group| group.as_str());
            Exclusion::Group { name: group.to_owned(), on: name_of(anchor) }
        }
        Reason::Avoid(other) => Exclusion::Avoided { other: other.clone(), by: view.request.name.clone() },
        Reason::PerServer(most) => Exclusion::PerServer(most),
        Reason::Port(ports) => taken_port(view, &count.servers, ports),
        Reason::AddressOutside => Exclusion::AddressOutside(address),
        Reason::AddressTaken => Exclusion::AddressTaken(address),
        Reason::NoAddress => Exclusion::NoAddress,
        Reason::Gpus(why) => Exclusion::Gpus(gpus::describe(why, &view.request.gpus, view.fleet.hosts[count.servers[0]].spec)),
        Reason::Memory | Reason::Cpu => shortage(view, count),
    }
}

fn taken_port(view: SchedulingContext<'_, '_>, servers: &[usize], ports: PortRange) -> Exclusion {
    let owners: BTreeSet<&str> = servers.iter().filter_map(|server| view.fleet.port_owner(*server, ports)).collect();
    let owners = owners.into_iter().take(OWNERS_MAX).map(|owner| view.request.name.mention(owner).to_owned()).collect();
    Exclusion::Ports { first: ports.first, last: ports.last, protocol: ports.protocol, owners }
}

fn shortage(view: SchedulingContext<'_, '_>, count: &Rejection<'_>) -> Exclusion {
    let (hosts, standalone) = (&view.fleet.hosts, view.request.standalone);
    // Ties go to the first server, so that the same state always produces the same text.
    let largest = |free: &dyn Fn(usize) -> u64| {
        count.servers.iter().copied().min_by_key(|server| std::cmp::Reverse(free(*server))).unwrap_or(count.servers[0])
    };
    if count.reason == Reason::Memory {
        let server = largest(&|server| hosts[server].memory_free());
        let (free, on) = (Bytes(hosts[server].memory_free()), hosts[server].spec.name.clone());
        return Exclusion::Memory(Shortage { free, on, asked: Bytes(view.request.resources.memory), standalone });
    }
    let server = largest(&|server| u64::from(hosts[server].cpu_free()));
    let (free, on) = (Cpu(hosts[server].cpu_free()), hosts[server].spec.name.clone());
    Exclusion::Cpu(Shortage { free, on, asked: Cpu(view.request.resources.cpu), standalone })
}
