//! Explains why an instance fits on no server, with the number of servers for each reason. This scans every server, so it runs
//! only after a search has failed.

use super::{
    SchedulingContext, Slot,
    filter::{Reason, fit},
};
use crate::schedule::fleet::Unschedulable;
use api::{Bytes, Cpu, spec::PortRange};
use std::collections::BTreeSet;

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
    /// One line for each reason, as shown to the user.
    pub reasons: Vec<String>,
    /// Advice on what the user can do to get the instance placed.
    pub fix: Option<String>,
}

/// Explains why no server fits, with one line per reason and the most frequent first. Examples are
/// `3 servers: not enough memory (largest free: 11.2G on s3; each instance asks for 64G)` and `1: draining`. Servers that fit are
/// not counted.
pub(crate) fn explain(view: SchedulingContext<'_, '_>, slot: &Slot) -> PlacementFailure {
    if view.fleet.hosts.is_empty() {
        return PlacementFailure { reasons: vec!["the cluster has no servers".to_owned()], fix: Some(ADD_SERVER.to_owned()) };
    }
    let mut counts = rejections(view, slot);
    counts.sort_by_key(|count| std::cmp::Reverse(count.servers.len()));
    let mut lines = Vec::new();
    for count in &counts {
        let number = count.servers.len();
        let unit = match (lines.is_empty(), number) {
            (true, 1) => " server",
            (true, _) => " servers",
            (false, _) => "",
        };
        lines.push(format!("{number}{unit}: {}", describe(view, count)));
    }
    PlacementFailure { fix: (!lines.is_empty()).then(|| suggest_fix(view, &counts)), reasons: lines }
}

/// Returns the advice that is likely to get the instance placed soonest.
fn suggest_fix(view: SchedulingContext<'_, '_>, counts: &[Rejection<'_>]) -> String {
    let host = |server: usize| &view.fleet.hosts[server];
    let advice = |count: &Rejection<'_>| match count.reason {
        Reason::Data(home) if host(home).unschedulable.is_some_and(|closed| closed != Unschedulable::Draining) => {
            Some((0, format!("start {} again, which has its data", host(home).spec.name)))
        }
        Reason::Volume(affinity) => Some((0, format!("see: roost volume show {}", affinity.volume))),
        Reason::Memory => Some((1, format!("try a smaller --memory, or {ADD_SERVER}"))),
        Reason::Cpu => Some((2, format!("try a smaller --cpu, or {ADD_SERVER}"))),
        Reason::Unschedulable(Unschedulable::Draining) => {
            Some((3, format!("let a server take instances again: roost server undrain <server>, or {ADD_SERVER}")))
        }
        Reason::Port(..) => Some((4, format!("publish another port, or {ADD_SERVER}"))),
        Reason::Label(key, value) => {
            Some((5, format!("give a server the label: roost server set <server> {key}={value}, or {ADD_SERVER}")))
        }
        Reason::PerServer(_) => Some((6, format!("allow more on each server with -r, or {ADD_SERVER}"))),
        Reason::Platform(unmet, _) => Some((7, unmet.remedy(&host(*count.servers.first()?).spec.name))),
        _ => None,
    };
    let first = counts.iter().filter_map(advice).min_by_key(|(order, _)| *order);
    first.map_or_else(|| ADD_SERVER.to_owned(), |(_, advice)| advice)
}

/// Joins the lines from [`explain`] into one clause.
pub(crate) fn summary(lines: &[String]) -> String {
    lines.join("; ")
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

fn describe(view: SchedulingContext<'_, '_>, count: &Rejection<'_>) -> String {
    let hosts = &view.fleet.hosts;
    match count.reason {
        Reason::Unschedulable(Unschedulable::Lost) => "lost".to_owned(),
        Reason::Unschedulable(Unschedulable::Away) => "agent away".to_owned(),
        Reason::Unschedulable(Unschedulable::Unknown) => "no report yet".to_owned(),
        Reason::Unschedulable(Unschedulable::Draining) => "draining".to_owned(),
        Reason::NotListed => "not among the servers asked for".to_owned(),
        Reason::Platform(unmet, own) => unmet.mismatch(own),
        Reason::Volume(affinity) => affinity.to_string(),
        Reason::Data(home) => {
            let volumes = &view.request.volumes;
            let (noun, verb) = if volumes.len() == 1 { ("volume", "is") } else { ("volumes", "are") };
            format!("{noun} {} {verb} on {}", Vec::from_iter(volumes.iter().copied()).join(", "), hosts[home].spec.name)
        }
        Reason::Label(key, value) => format!("without label {key}={value}"),
        Reason::Group(anchor) => {
            let group = view.request.rules.group.as_ref().map_or("", |group| group.as_str());
            format!("group {group} is on {}", hosts[anchor].spec.name)
        }
        Reason::Avoid(enemy) => format!("{enemy} is there, which {} must avoid", view.request.name),
        Reason::PerServer(most) => format!("at most {most} per server"),
        Reason::Port(ports) => taken_port(view, &count.servers, ports),
        Reason::AddressOutside => format!("address {} is not one of its subnet's", asked_address(view)),
        Reason::AddressTaken => format!("address {} is taken", asked_address(view)),
        Reason::NoAddress => "no address free".to_owned(),
        Reason::Memory | Reason::Cpu => describe_shortage(view, count),
    }
}

fn asked_address(view: SchedulingContext<'_, '_>) -> String {
    view.request.address.map_or_else(String::new, |address| address.to_string())
}

fn taken_port(view: SchedulingContext<'_, '_>, servers: &[usize], ports: PortRange) -> String {
    let owners: BTreeSet<&str> = servers.iter().filter_map(|server| view.fleet.port_owner(*server, ports)).collect();
    let owners: Vec<&str> = owners.into_iter().take(OWNERS_MAX).collect();
    format!("{} taken by {}", ports.describe(), owners.join(", "))
}

fn describe_shortage(view: SchedulingContext<'_, '_>, count: &Rejection<'_>) -> String {
    let hosts = &view.fleet.hosts;
    let who = if view.request.standalone { "it asks" } else { "each instance asks" };
    // Ties go to the first server, so that the same state always produces the same text.
    let largest = |free: &dyn Fn(usize) -> u64| {
        count.servers.iter().copied().min_by_key(|server| std::cmp::Reverse(free(*server))).unwrap_or(count.servers[0])
    };
    if count.reason == Reason::Memory {
        let server = largest(&|server| hosts[server].memory_free());
        let (free, name) = (Bytes(hosts[server].memory_free()), &hosts[server].spec.name);
        return format!("not enough memory (largest free: {free} on {name}; {who} for {})", Bytes(view.request.resources.memory));
    }
    let server = largest(&|server| u64::from(hosts[server].cpu_free()));
    let (free, name) = (Cpu(hosts[server].cpu_free()), &hosts[server].spec.name);
    format!("not enough cpu (largest free: {free} on {name}; {who} for {})", Cpu(view.request.resources.cpu))
}
