//! Finds the policies that drop a probe of the network check.

use super::{
    candidates,
    groups::group_of,
    resolve::{Direction, Instance, Resolver, project_labels},
};
use crate::workload::Workload;
use api::{
    ClusterState,
    network::{connectivity::ProbeKind, policies::Permit},
    plan::{Owner, Placement},
    spec::Protocol,
};
use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr},
};

/// An instance at one end of a probe.
type End<'a> = (Owner<'a>, &'a Placement);

/// Returns a sentence that names the policies that drop a probe, if there are any.
pub(crate) fn refusal<'a>(state: &'a ClusterState, from: End<'a>, to: End<'a>, probe: &ProbeKind) -> Option<String> {
    if from.1.id == to.1.id {
        return None;
    }
    let (from, to, labels) = (instance(state, from)?, instance(state, to)?, project_labels(state));
    let sides = [(Direction::Egress, &from, &to, "outgoing"), (Direction::Ingress, &to, &from, "incoming")];
    let refusals = sides.into_iter().filter_map(|(direction, own, peer, word)| {
        let (mut names, mut permits, addresses) = (Vec::new(), Vec::new(), peer.addresses());
        for (name, policy) in candidates(state, own.owner.name(), own.template).filter(|(_, one)| own.matches(&one.selector)) {
            let resolved = Resolver { state, labels: &labels, project: name.project(), inputs: BTreeSet::new() }.resolve(policy);
            let rules = if direction == Direction::Ingress { resolved.ingress } else { resolved.egress };
            let Some(rules) = rules else { continue };
            names.push(format!("policy {name}"));
            permits.extend(rules.into_values().filter(|permit| addresses.iter().any(|address| has_peer(permit, *address))));
        }
        if names.is_empty() || permits.iter().any(|permit| allows(permit, probe)) {
            return None;
        }
        let (own, peer, names, has_ports) = (own.owner.name(), peer.owner.name(), names.join(", "), !permits.is_empty());
        let verdict = if has_ports { "is allowed only on ports that this check does not test" } else { "is not allowed" };
        Some((has_ports, format!("the {word} connections of {own} are limited by {names}: {peer} {verdict}")))
    });
    // An end that allows no port at all comes first.
    refusals.min_by_key(|(has_ports, _)| *has_ports).map(|(_, message)| message)
}

/// Returns a sentence if isolation groups drop the connections between two instances that share no other network.
pub(crate) fn separation<'a>(state: &'a ClusterState, from: End<'a>, to: End<'a>) -> Option<String> {
    let (own, other) = (group_of(&instance(state, from)?)?, group_of(&instance(state, to)?)?);
    let shares_network = from.1.leases.iter().any(|lease| to.1.leases.iter().any(|theirs| theirs.network == lease.network));
    let is_dropped = own != other && !shares_network && from.0.name().project() == to.0.name().project();
    is_dropped.then(|| format!("{own} and {other} are isolated from each other in the default network"))
}

fn instance<'a>(state: &'a ClusterState, (owner, placement): End<'a>) -> Option<Instance<'a>> {
    Some(Instance::new(state, owner, placement, Workload::find(state, owner)?.template_of(placement)?))
}

fn has_peer(permit: &Permit, address: Ipv4Addr) -> bool {
    let peer = IpAddr::V4(address);
    permit.instances.contains(&address)
        || permit.ranges.iter().any(|one| one.range.contains(&peer) && !one.except.iter().any(|part| part.contains(&peer)))
}

fn allows(permit: &Permit, probe: &ProbeKind) -> bool {
    let Some(ports) = &permit.ports else { return true };
    let ProbeKind::Connect(to) = probe else { return false };
    permit.tcp.contains(to)
        || ports.iter().any(|one| one.protocol == Protocol::Tcp && (one.first..=one.last).contains(&to.port()))
}
