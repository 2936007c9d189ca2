//! Published ports: who has one already, be it a job, a container, a program of a server, or Roost itself.

use crate::workload::{Reach, expand};
use api::{
    Name, Snapshot,
    dataplane::own_port,
    report::Phase,
    server::Liveness,
    spec::{PodTemplate, PublishedPort},
};

/// Complaints about ports that `who` would publish and somebody else has: a sentence each, empty when all are free.
///
/// A job needs its ports on every server. A lone container needs them on its own; while that is not chosen yet, only the jobs' stand
/// against it, for the planner will find it a server where they are free.
pub fn port_conflicts(snapshot: &Snapshot, template: &PodTemplate, who: &Name, reach: Reach<'_>) -> Vec<String> {
    ports_taken(snapshot, &template.publish, who, reach)
}

/// The same for ports without a template.
pub fn ports_taken(snapshot: &Snapshot, ports: &[PublishedPort], who: &Name, reach: Reach<'_>) -> Vec<String> {
    let mut out = Vec::new();
    for port in ports {
        let forwards = snapshot.forwards.iter().filter(|(name, own)| {
            let meets = if let Reach::On(Some(server)) = reach { own.is_on(server) } else { true };
            *name != who && meets && (own.route.port, own.route.protocol) == (port.host, port.protocol)
        });
        out.extend(forwards.map(|(name, _)| format!("port {} is taken by load balancer {name}: choose another", show(port))));
        let others = expand(snapshot).filter(|other| other.name != who && publishes(other.template(), port));
        out.extend(others.filter_map(|other| {
            let whose = match other.reach() {
                Reach::Everywhere => format!("on every server by job {}", other.name),
                Reach::On(place) if reach.meets(place) => {
                    let on = place.map_or_else(String::new, |server| format!("on {server} "));
                    let ended = if has_ended(snapshot, other.name) { ", which has ended: remove it, or" } else { ":" };
                    return Some(format!("port {} is taken {on}by container {}{ended} choose another", show(port), other.name));
                }
                Reach::On(_) => return None,
            };
            Some(format!("port {} is taken {whose}: choose another", show(port)))
        }));
    }
    out
}

/// Complaints about ports that are not for pods: Roost's own anywhere, and those that programs have on the servers in question. To be
/// asked of ports that are newly published: what is published already was there before the program.
pub fn ports_in_use(snapshot: &Snapshot, wanted: &[PublishedPort], reach: Reach<'_>) -> Vec<String> {
    let mut out = Vec::new();
    for port in wanted {
        if let Some(what) = own_port(port.host, port.protocol) {
            out.push(format!("port {} is Roost's own, for {what}: choose another", show(port)));
        }
        let there = snapshot.reports.values().filter(|report| snapshot.liveness(&report.server) != Liveness::Lost);
        for report in there.filter(|report| reach.meets(Some(&report.server))) {
            let held = report.ports.iter().find(|held| (held.port, held.protocol) == (port.host, port.protocol));
            out.extend(held.map(|held| {
                format!("port {} is taken on {} by the program {}: choose another", show(port), report.server, held.program)
            }));
        }
    }
    out
}

/// First and last port that is given to who asks for any: those that Linux gives to programs (`ip_local_port_range`).
const ANY: std::ops::RangeInclusive<u16> = 32_768..=60_999;

/// Chooses the ports of a server that were left open, as 0: the one in the pod if it is free, else the lowest free one.
pub fn choose_ports(snapshot: &Snapshot, template: &mut PodTemplate, who: &Name, reach: Reach<'_>) {
    for index in 0..template.publish.len() {
        let port = template.publish[index];
        if port.host != 0 || port.container == 0 {
            continue;
        }
        let free = |host: &u16| {
            let wanted = PublishedPort { host: *host, ..port };
            let alone = PodTemplate { publish: vec![wanted], ..template.clone() };
            !publishes(template, &wanted)
                && ports_in_use(snapshot, &[wanted], reach).is_empty()
                && port_conflicts(snapshot, &alone, who, reach).is_empty()
        };
        if let Some(host) = std::iter::once(port.container).chain(ANY).find(free) {
            template.publish[index].host = host;
        }
    }
}

/// Whether a container's program has ended by itself. It keeps its ports, for it can be started again.
fn has_ended(snapshot: &Snapshot, container: &Name) -> bool {
    let placement = snapshot.container_plans.get(container).and_then(|plan| plan.placement.as_ref());
    let seen = placement.and_then(|one| snapshot.reports.get(&one.server)?.instances.get(&one.id));
    seen.is_some_and(|seen| seen.phase == Phase::Exited)
}

fn publishes(template: &PodTemplate, port: &PublishedPort) -> bool {
    template.publish.iter().any(|other| (other.host, other.protocol) == (port.host, port.protocol))
}

fn show(port: &PublishedPort) -> String {
    port.protocol.port(port.host)
}
