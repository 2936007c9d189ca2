//! Renders published port ranges, each as one rule. This module does no I/O.
//!
//! Packets are first looked up in the map of single ports, and then pass the chain `ranges`. That chain is rewritten as a whole
//! when any range changes. nftables cannot add an offset to a port, so a range with different port numbers in the container has a
//! map that translates each port.

use super::load_balancing::spread_addresses;
use crate::kernel::netfilter::UdpTargets;
use model::{
    assignment::{Backend, Route},
    collections::CollectMap as _,
    spec::Protocol,
};
use std::{collections::BTreeMap, fmt::Write as _, net::SocketAddrV4};

/// The transaction that replaces the `old` ranges by the `new` ones.
pub(super) fn changes(old: &[Route], new: &[Route]) -> String {
    if old == new {
        return String::new();
    }
    let mut out = String::from("flush chain inet roost ranges\nflush chain inet roost vacant-ranges\n");
    let (before, after) = (port_maps(old), port_maps(new));
    for name in before.keys().filter(|name| !after.contains_key(*name)) {
        let _ = writeln!(out, "delete map inet roost {name}");
    }
    for (name, (route, target)) in after.iter().filter(|(name, _)| !before.contains_key(*name)) {
        let pairs: Vec<_> = route.ports().numbers().zip(*target..=u16::MAX).map(|(from, to)| format!("{from} : {to}")).collect();
        let _ = writeln!(out, "add map inet roost {name} {{ type inet_service : inet_service; }}");
        let _ = writeln!(out, "add element inet roost {name} {{ {} }}", pairs.join(", "));
    }
    out.extend(new.iter().map(rules));
    out
}

/// Returns the port translation maps for ranges that have different port numbers in the container. Each map is listed by name,
/// with its range and the first port in the container.
fn port_maps(routes: &[Route]) -> BTreeMap<String, (&Route, u16)> {
    routes.iter().filter_map(|route| port_map(route).map(|(name, target)| (name, (route, target)))).collect_map()
}

fn port_map(route: &Route) -> Option<(String, u16)> {
    let target = route.targets.first()?.address.port();
    (target != route.port).then(|| (format!("shift-{}-to-{target}", route.ports().span()), target))
}

/// Returns the backends that one rule can forward to. While an upgrade changes the container's ports, only backends with the same
/// port as the first one are used.
fn backends(route: &Route) -> Vec<Backend> {
    let port = route.targets.first().map(|first| first.address.port());
    route.targets.iter().filter(|target| Some(target.address.port()) == port).copied().collect()
}

fn rules(route: &Route) -> String {
    let (protocol, backends) = (route.protocol.as_str(), backends(route));
    let destination = match (route.vip, route.single_address()) {
        (Some(vip), _) => format!("ip daddr {vip}"),
        (None, Some(address)) => format!("ip daddr {address} fib daddr type local"),
        (None, None) => "meta nfproto ipv4 fib daddr type local".to_owned(),
    };
    let mut matches = format!("{protocol} dport {}", route.ports().span());
    if !route.except.is_empty() {
        let except: Vec<_> = route.except.iter().map(u16::to_string).collect();
        let _ = write!(matches, " {protocol} dport != {{ {} }}", except.join(", "));
    }
    let shift = port_map(route).map(|(name, _)| format!(" : {protocol} dport map @{name}")).unwrap_or_default();
    let forward = |backends: &[Backend]| {
        let to = spread_addresses(backends, route.spread);
        format!("add rule inet roost ranges {matches} {destination} dnat ip to {to}{shift}\n")
    };
    match backends[..] {
        [] if route.vip.is_some() => format!("add rule inet roost vacant-ranges {matches} {destination} jump refuse\n"),
        // A range without backends needs no rule. No socket is bound to its ports, so the server itself refuses connections.
        [] => String::new(),
        [_] => forward(&backends),
        // The second rule names one backend directly. It serves connections that begin while the first rule's backend map is
        // being replaced.
        [first, ..] => forward(&backends) + &forward(&[first]),
    }
}

/// The backends of each UDP port in these ranges.
pub(super) fn udp_targets(routes: &[Route]) -> UdpTargets {
    let mut leads = UdpTargets::new();
    for route in routes.iter().filter(|route| route.protocol == Protocol::Udp) {
        let backends = backends(route);
        for port in route.ports().numbers().filter(|port| !route.except.contains(port)) {
            let shifted = |to: &Backend| SocketAddrV4::new(*to.address.ip(), to.address.port().saturating_add(port - route.port));
            // If ranges overlap, the first one with backends wins, because a range without backends has no nftables rule.
            let targets = leads.entry((route.vip, port)).or_default();
            if targets.is_empty() {
                targets.extend(backends.iter().map(shifted));
            }
        }
    }
    leads
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(port: u16, count: u16, targets: &[&str]) -> Route {
        Route {
            port,
            count,
            except: Vec::new(),
            exclusive: false,
            protocol: Protocol::Udp,
            address: None,
            vip: None,
            spread: Default::default(),
            targets: targets.iter().map(|target| target.parse().unwrap()).collect(),
        }
    }

    #[test]
    fn a_range_is_one_rule() {
        let route = Route { except: vec![51820], ..range(49152, 16384, &["10.0.1.2:49152"]) };
        let text = changes(&[], std::slice::from_ref(&route));
        let rule = "add rule inet roost ranges udp dport 49152-65535 udp dport != { 51820 } meta nfproto ipv4 fib daddr type local \
            dnat ip to 10.0.1.2";
        assert_eq!(text.lines().skip(2).collect::<Vec<_>>(), [rule]);
        assert_eq!(changes(std::slice::from_ref(&route), std::slice::from_ref(&route)), "");
    }

    #[test]
    fn the_map_of_a_shifted_range_outlives_its_backends() {
        let (old, new) = ([range(80, 3, &["10.0.1.2:65533"])], [range(80, 3, &["10.0.1.3:65533", "10.0.1.4:65533"])]);
        assert!(changes(&[], &old).contains("shift-80-82-to-65533 { 80 : 65533, 81 : 65534, 82 : 65535 }"));
        let text = changes(&old, &new);
        assert!(!text.contains("add element") && !text.contains("delete"), "{text}");
        assert!(text.contains("mod 2 map { 0 : 10.0.1.3, 1 : 10.0.1.4 } : udp dport map @shift-80-82-to-65533"), "{text}");
        assert!(changes(&new, &[]).ends_with("delete map inet roost shift-80-82-to-65533\n"));
    }

    #[test]
    fn each_udp_port_leads_to_its_own_port_in_the_container() {
        let leads = udp_targets(&[Route { except: vec![81], ..range(80, 3, &["10.0.1.2:90", "10.0.1.3:95"]) }]);
        let to = |text: &str| vec![text.parse::<SocketAddrV4>().unwrap()];
        assert_eq!(leads, [((None, 80), to("10.0.1.2:90")), ((None, 82), to("10.0.1.2:92"))].into());
    }
}
