//! Published ports: who has one already, be it a job, a container, a program of a server, or Roost itself.

use crate::workload::{PortScope, workloads};
use api::{
    ClusterState, Name,
    cluster::server::Liveness,
    network::dataplane::RESERVED_PORTS,
    report::Phase,
    spec::{FIRST_EPHEMERAL_PORT, PodTemplate, PortRange, PublishedPort},
};

/// Complaints about ports that `who` would publish and somebody else has: a sentence each, empty when all are free.
///
/// A job needs its ports on every server. A lone container needs them on its own; while that is not chosen yet, only the jobs' stand
/// against it, for the planner will find it a server where they are free.
pub fn port_conflicts(state: &ClusterState, template: &PodTemplate, name: &Name, reach: PortScope<'_>) -> Vec<String> {
    ports_taken(state, &template.publish, name, reach)
}

/// The same for ports without a template.
pub fn ports_taken(state: &ClusterState, ports: &[PublishedPort], name: &Name, reach: PortScope<'_>) -> Vec<String> {
    ports.iter().flat_map(|port| workload_conflicts(state, port.host_ports(), name, reach)).map(Conflict::message).collect()
}

/// Complaints about ports that are not for pods: Roost's own anywhere, and those that programs have on the servers in question. To be
/// asked of ports that are newly published: what is published already was there before the program.
pub fn ports_in_use(state: &ClusterState, wanted: &[PublishedPort], reach: PortScope<'_>) -> Vec<String> {
    wanted.iter().flat_map(|port| host_conflicts(state, port.host_ports(), reach)).map(Conflict::message).collect()
}

/// Wanted ports that have another owner.
struct Conflict {
    wanted: PortRange,
    /// All ports of the other owner's entry, including those that are not wanted.
    other: PortRange,
    /// The rest of the sentence, up to its advice.
    cause: String,
}

impl Conflict {
    fn message(self) -> String {
        let both = self.wanted.overlap(self.other).unwrap_or(self.wanted);
        let within = if both == self.wanted { String::new() } else { format!(" of {}", self.wanted) };
        format!("{}{within} is {} choose another", both.describe(), self.cause)
    }
}

/// Conflicts with the ports of balancers, jobs and containers other than `who`.
fn workload_conflicts(state: &ClusterState, wanted: PortRange, requester: &Name, reach: PortScope<'_>) -> Vec<Conflict> {
    let mut out = Vec::new();
    for (name, own) in &state.forwards {
        let meets = if let PortScope::On(Some(server)) = reach { own.is_on(server) } else { true };
        if name != requester && meets && own.route.ports().overlap(wanted).is_some() {
            out.push(Conflict { wanted, other: own.route.ports(), cause: format!("taken by load balancer {name}:") });
        }
    }
    for owner in workloads(state).filter(|owner| owner.name != requester) {
        let Some(other) = overlapping(owner.template(), wanted) else { continue };
        let cause = match owner.port_scope() {
            PortScope::Everywhere => format!("taken on every server by job {}:", owner.name),
            PortScope::On(place) if reach.includes(place) => {
                let on = place.map_or_else(String::new, |server| format!("on {server} "));
                let ended = if has_ended(state, owner.name) { ", which has ended: remove it, or" } else { ":" };
                format!("taken {on}by container {}{ended}", owner.name)
            }
            PortScope::On(_) => continue,
        };
        out.push(Conflict { wanted, other, cause });
    }
    out
}

/// Conflicts with Roost's own ports and with programs of the servers.
fn host_conflicts(state: &ClusterState, wanted: PortRange, reach: PortScope<'_>) -> Vec<Conflict> {
    let conflict = |port, cause| Conflict { wanted, other: PortRange::new(port, 1, wanted.protocol), cause };
    let own = RESERVED_PORTS.iter().filter(|(port, protocol, _)| wanted.is_blocked_by(*port, *protocol));
    let mut out: Vec<_> = own.map(|(port, _, what)| conflict(*port, format!("Roost's own, for {what}:"))).collect();
    let there = state.reports.values().filter(|report| state.liveness(&report.server) != Liveness::Lost);
    for report in there.filter(|report| reach.includes(Some(&report.server))) {
        let held = report.ports.iter().find(|held| wanted.is_blocked_by(held.port, held.protocol));
        out.extend(held.map(|held| conflict(held.port, format!("taken on {} by the program {}:", report.server, held.program))));
    }
    out
}

/// The last port that is given to a container which asks for any. It is the last that Linux gives to programs (`ip_local_port_range`).
const LAST_EPHEMERAL_PORT: u16 = 60_999;

/// Chooses the ports of a server that were left open, as 0: those in the pod if they are free, else the lowest free ones. A range stays
/// in one piece.
pub fn choose_ports(state: &ClusterState, template: &mut PodTemplate, name: &Name, reach: PortScope<'_>) {
    for index in 0..template.publish.len() {
        let port = template.publish[index];
        if port.host != 0 || port.container == 0 {
            continue;
        }
        // The last port of whatever is in the way, after which the search goes on.
        let obstacle = |host: u16| {
            let wanted = PublishedPort { host, ..port }.host_ports();
            let conflicts =
                host_conflicts(state, wanted, reach).into_iter().chain(workload_conflicts(state, wanted, name, reach));
            conflicts.map(|conflict| conflict.other).chain(overlapping(template, wanted)).map(|other| other.last).max()
        };
        let later = std::iter::successors(Some(FIRST_EPHEMERAL_PORT), |host| obstacle(*host)?.checked_add(1))
            .take_while(|host| host.saturating_add(port.count.saturating_sub(1)) <= LAST_EPHEMERAL_PORT);
        let chosen = std::iter::once(port.container).chain(later).find(|host| obstacle(*host).is_none());
        template.publish[index].host = chosen.unwrap_or(0);
    }
}

/// Whether a container's program has ended by itself. It keeps its ports, for it can be started again.
fn has_ended(state: &ClusterState, container: &Name) -> bool {
    let placement = state.container_plans.get(container).and_then(|plan| plan.placement.as_ref());
    let seen = placement.and_then(|one| state.reports.get(&one.server)?.instances.get(&one.id));
    seen.is_some_and(|seen| seen.phase == Phase::Exited)
}

/// The first entry of a template that has any of these ports of the server.
fn overlapping(template: &PodTemplate, wanted: PortRange) -> Option<PortRange> {
    let chosen = template.publish.iter().filter(|port| port.host != 0);
    chosen.map(PublishedPort::host_ports).find(|other| other.overlap(wanted).is_some())
}
