//! Validates the rules that allow or deny traffic between networks, and converts them into firewall entries for each server.

use crate::resource::network;
use api::{
    ClusterState, Error, Name, Result,
    network::dataplane::CrossNetworkRule,
    resource::{Kind, Network, NetworkType, Rule, Spec, network::DEFAULT, rule::Action},
};
use ipnet::Ipv4Net;

fn all(state: &ClusterState) -> impl Iterator<Item = (&Name, &Rule)> {
    state.records.of_kind(Kind::Rule).filter_map(|record| match &record.spec {
        Spec::Rule(rule) => Some((&record.name, rule)),
        _ => None,
    })
}

/// Checks that both networks of a rule exist, that neither is a physical LAN, and that both or neither are encrypted.
pub(crate) fn admit(state: &ClusterState, rule: Rule) -> Result<Rule> {
    let of = |name: &Name| -> Result<bool> {
        if name.as_str() == DEFAULT {
            return Ok(false);
        }
        let network: &Network = network::by_name(state, name)
            .ok_or_else(|| Error::not_found(format!("no network {name}")).hint("see: roost network list"))?;
        if network.lan.is_some() {
            return Err(Error::usage(format!("network {name} is on a physical LAN, where rules have no effect"))
                .hint("let the containers join a common network"));
        }
        Ok(network.kind == NetworkType::Wireguard)
    };
    match (of(&rule.from)?, of(&rule.to)?) {
        (true, false) | (false, true) => Err(Error::conflict(format!(
            "networks {} and {} cannot be connected: one encrypts its traffic between servers, and the other does not",
            rule.from, rule.to
        ))),
        _ => Ok(rule),
    }
}

/// Returns the address range of the network with this name.
fn range(state: &ClusterState, name: &Name) -> Option<Ipv4Net> {
    if name.as_str() == DEFAULT { Some(state.cluster.as_ref()?.range) } else { network::by_name(state, name)?.subnet }
}

/// Returns the rules that have this network as their source or destination.
pub(crate) fn rules_involving<'a>(state: &'a ClusterState, network: &'a Name) -> impl Iterator<Item = (&'a Name, &'a Rule)> {
    all(state).filter(move |(_, rule)| rule.from == *network || rule.to == *network)
}

/// Returns the rules that allow one network to connect to another, except those that a `deny` rule overrides.
pub(crate) fn allow_rules<'a>(state: &'a ClusterState, from: &str, to: &str) -> Vec<&'a Rule> {
    let rules = all(state).map(|(_, rule)| rule).filter(|rule| rule.from.as_str() == from && rule.to.as_str() == to);
    let (mut allows, denies): (Vec<_>, Vec<_>) = rules.partition(|rule| rule.action == Action::Allow);
    allows.retain(|allow| {
        denies.iter().all(|deny| deny.port.is_some() && (deny.port, deny.protocol) != (allow.port, allow.protocol))
    });
    allows
}

/// Returns the name of a `deny` rule from one network to another, if there is one.
pub(crate) fn deny_rule<'a>(state: &'a ClusterState, from: &str, to: &str) -> Option<&'a Name> {
    let denies = |rule: &Rule| rule.action == Action::Deny && rule.from.as_str() == from && rule.to.as_str() == to;
    all(state).find(|(_, rule)| denies(rule)).map(|(name, _)| name)
}

/// Converts the rules that involve a network into the firewall entries for that network on each server.
pub(crate) fn cross_network_rules(state: &ClusterState, network: &Name) -> Vec<CrossNetworkRule> {
    let crossing = |(_, rule): (&Name, &Rule)| {
        let (from, to) = (range(state, &rule.from)?, range(state, &rule.to)?);
        let port = rule.port.map(|port| (rule.protocol, port));
        Some(CrossNetworkRule { allowed: rule.action == Action::Allow, from, to, port })
    };
    rules_involving(state, network).filter_map(crossing).collect()
}

/// Returns the networks that an `allow` rule connects, in either direction, to one of the networks in `here`. A server that has
/// the networks in `here` must set up the returned ones too. The default network counts as being on every server.
pub(crate) fn connected_networks<'a>(state: &'a ClusterState, here: &[&'a Name]) -> Vec<&'a Name> {
    let joins = all(state).filter(|(_, rule)| rule.action == Action::Allow).map(|(_, rule)| (&rule.from, &rule.to));
    let is_here = |name: &Name| name.as_str() == DEFAULT || here.contains(&name);
    joins.flat_map(|(from, to)| [(from, to), (to, from)]).filter(|(one, _)| is_here(one)).map(|(_, other)| other).collect()
}
