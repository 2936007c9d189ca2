//! Resolves DNS names in the discovery domain to service instances or nodes, and addresses back to names. The `edge` crate builds
//! the DNS records from the results.

use crate::{
    entry::Node,
    state::{Instance, Row, State},
};
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::Arc,
};

/// The result of looking up a DNS name in the discovery state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NameMatch<'a> {
    /// The healthy instances of a service. If the name included a tag, the caller must keep only the instances with that tag.
    Instances(&'a [Arc<Instance>], Option<String>),
    /// The name refers to this node.
    Node(&'a Arc<Row<Node>>),
    /// The name itself encodes this address, as in `0a000401.addr`.
    Address(IpAddr),
    /// The name has no records, but there are names below it.
    Empty,
    /// There is no such name.
    Unknown,
}

/// The DNS labels that give the kind of a lookup, such as `service` in `web.service`.
const KINDS: [&str; 3] = ["service", "node", "addr"];

/// Looks up a lower-case DNS name from which the domain has been removed. The forms are `web`, `web.service`, `v1.web.service`,
/// `_web._tcp.service` and `n1.node`, and the datacenter may follow `service`, `node` or `addr`.
pub fn lookup_name<'a>(state: &'a State, name: &str, datacenter: &str) -> NameMatch<'a> {
    let near = name.strip_suffix(datacenter).and_then(|rest| rest.strip_suffix('.'));
    let name = near.filter(|rest| KINDS.contains(&rest.rsplit('.').next().unwrap_or_default())).unwrap_or(name);
    match name.rsplit_once('.') {
        Some((rest, "service")) => lookup_service(state, rest),
        Some((rest, "node")) => state.node_named(rest).map_or(NameMatch::Unknown, NameMatch::Node),
        Some((rest, "addr")) => parse_hex_address(rest).map_or(NameMatch::Unknown, NameMatch::Address),
        _ => match lookup_service(state, name) {
            NameMatch::Unknown if name.is_empty() || KINDS.contains(&name) || name == datacenter => NameMatch::Empty,
            // Only the form with `.service` may have a tag. Otherwise a tag could not be distinguished from a host name in the
            // domain.
            NameMatch::Instances(_, Some(_)) if !name.starts_with('_') => NameMatch::Unknown,
            found => found,
        },
    }
}

/// Looks up a service by a name of the form `web` or `v1.web`, or of the RFC 2782 form `_web._tcp` or `_web._v1`.
fn lookup_service<'a>(state: &'a State, name: &str) -> NameMatch<'a> {
    if let Some(group) = state.group(name) {
        return instances_or_unknown(group.healthy(), None);
    }
    let parts = match name.strip_prefix('_').and_then(|rest| rest.split_once("._")) {
        Some((name, "tcp" | "udp")) => Some((None, name)),
        Some((name, tag)) => Some((Some(tag), name)),
        None => name.rsplit_once('.').map(|(tag, name)| (Some(tag), name)),
    };
    let found = parts.and_then(|(tag, name)| Some((tag, state.group(name)?)));
    found.map_or(NameMatch::Unknown, |(tag, group)| instances_or_unknown(group.healthy(), tag.map(str::to_owned)))
}

/// Returns the instances if any has the tag. A service without a matching healthy instance is reported as unknown, so that no
/// resolver caches an empty answer.
fn instances_or_unknown(instances: &[Arc<Instance>], tag: Option<String>) -> NameMatch<'_> {
    let counts = |one: &Arc<Instance>| tag.as_ref().is_none_or(|tag| has_tag(one, tag));
    if instances.iter().any(counts) { NameMatch::Instances(instances, tag) } else { NameMatch::Unknown }
}

/// Whether an instance has the tag, ignoring case.
pub fn has_tag(instance: &Instance, tag: &str) -> bool {
    let lower = (!tag.is_ascii()).then(|| tag.to_lowercase());
    instance
        .service
        .tags
        .iter()
        .any(|own| lower.as_ref().map_or_else(|| own.eq_ignore_ascii_case(tag), |lower| own.to_lowercase() == *lower))
}

/// Parses an address in hex: 8 digits for IPv4, such as `0a000401` for 10.0.4.1, or 32 digits for IPv6.
fn parse_hex_address(hex: &str) -> Option<IpAddr> {
    let digits = hex.bytes().all(|byte| byte.is_ascii_hexdigit());
    match hex.len() {
        8 if digits => u32::from_str_radix(hex, 16).ok().map(|bits| Ipv4Addr::from(bits).into()),
        32 if digits => u128::from_str_radix(hex, 16).ok().map(|bits| Ipv6Addr::from(bits).into()),
        _ => None,
    }
}

/// Returns the `.addr` name, without the domain, that [`lookup_name`] resolves to this address.
pub fn address_name(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => format!("{:08x}.addr", address.to_bits()),
        IpAddr::V6(address) => format!("{:032x}.addr", address.to_bits()),
    }
}

/// Returns the name for a reverse (PTR) lookup of an address, without the domain.
pub fn reverse_lookup(state: &State, address: IpAddr) -> Option<String> {
    let (kind, name) = state.address_owner(&address.to_string())?.split_once('/')?;
    Some(format!("{}.{kind}", name.to_ascii_lowercase()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Change, Check, Entry, Service, Status};

    fn state() -> State {
        let node = |name: &str, address: &str| Node { name: name.into(), address: address.into(), ..Node::default() };
        let service = |id: &str, address: &str, tag: &str| Service {
            node: "N1".into(),
            id: id.into(),
            name: "web".into(),
            address: address.into(),
            tags: vec![tag.into()],
            ..Service::default()
        };
        let bad = Check { node: "n2".into(), id: "c".into(), status: Status::Critical, ..Check::default() };
        let ill = Service { node: "n2".into(), id: "d".into(), name: "db".into(), ..Service::default() };
        let entries = [
            Entry::Node(node("N1", "10.0.0.1")),
            Entry::Node(node("n2", "10.0.0.2")),
            Entry::Service(service("a", "", "v1")),
            Entry::Service(service("b", "10.0.0.9", "v2")),
            Entry::Service(ill),
            Entry::Check(bad),
        ];
        let mut state = State::default();
        state.apply(1, &entries.map(Change::set));
        state
    }

    #[test]
    fn names_resolve_to_healthy_instances() {
        let state = state();
        let resolve = |name: &str| match lookup_name(&state, name, "dc1") {
            NameMatch::Instances(all, tag) => {
                let meant = all.iter().filter(|one| tag.as_ref().is_none_or(|tag| has_tag(one, tag)));
                meant.map(|one| one.address()).collect::<Vec<_>>().join(" ")
            }
            NameMatch::Node(node) => node.address.clone(),
            NameMatch::Address(address) => address.to_string(),
            NameMatch::Empty => "empty".into(),
            NameMatch::Unknown => "unknown".into(),
        };
        for (name, want) in [
            ("web", "10.0.0.1 10.0.0.9"),
            ("web.service", "10.0.0.1 10.0.0.9"),
            ("web.service.dc1", "10.0.0.1 10.0.0.9"),
            ("web.service.dc2", "unknown"),
            ("v2.web.service", "10.0.0.9"),
            ("v3.web.service", "unknown"),
            ("v2.web", "unknown"),
            ("_web._tcp.service", "10.0.0.1 10.0.0.9"),
            ("_web._v1.service.dc1", "10.0.0.1"),
            ("_web._tcp", "10.0.0.1 10.0.0.9"),
            ("n1.node", "10.0.0.1"),
            ("n2.node.dc1", "10.0.0.2"),
            ("n3.node", "unknown"),
            ("0a000401.addr.dc1", "10.0.4.1"),
            ("0a0004.addr", "unknown"),
            ("db", "unknown"),
            ("none.service", "unknown"),
            ("service", "empty"),
            ("dc1", "empty"),
        ] {
            assert_eq!(resolve(name), want, "{name}");
        }
    }

    #[test]
    fn addresses_resolve_back_to_names() {
        let state = state();
        let back = |address: &str| reverse_lookup(&state, address.parse().unwrap());
        assert_eq!(back("10.0.0.1").as_deref(), Some("n1.node"));
        assert_eq!(back("10.0.0.9").as_deref(), Some("web.service"));
        assert_eq!(back("10.0.0.8"), None);
    }
}
