//! What a name below the domain of discovery means, and which name an address has. Records are made of it elsewhere.

use crate::{
    entry::Node,
    state::{Instance, Row, State},
};
use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::Arc,
};

/// What a name leads to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NameMatch<'a> {
    /// Instances of a service that are well; if a tag is told, only those that have it count.
    Instances(&'a [Arc<Instance>], Option<String>),
    /// A node.
    Node(&'a Arc<Row<Node>>),
    /// An address that is written in the name itself.
    Address(IpAddr),
    /// Names are below it, and nothing is at it.
    Empty,
    /// There is no such name.
    Unknown,
}

/// Words that say what the part before them names.
const KINDS: [&str; 3] = ["service", "node", "addr"];

/// Finds a name in lower case, without the domain: `web`, `web.service`, `v1.web.service`, `_web._tcp.service`, `n1.node`, each also with
/// the datacenter behind it.
pub fn lookup_name<'a>(state: &'a State, name: &str, datacenter: &str) -> NameMatch<'a> {
    let near = name.strip_suffix(datacenter).and_then(|rest| rest.strip_suffix('.'));
    let name = near.filter(|rest| KINDS.contains(&rest.rsplit('.').next().unwrap_or_default())).unwrap_or(name);
    match name.rsplit_once('.') {
        Some((rest, "service")) => lookup_service(state, rest),
        Some((rest, "node")) => state.node_named(rest).map_or(NameMatch::Unknown, NameMatch::Node),
        Some((rest, "addr")) => parse_hex_address(rest).map_or(NameMatch::Unknown, NameMatch::Address),
        _ => match lookup_service(state, name) {
            NameMatch::Unknown if name.is_empty() || KINDS.contains(&name) || name == datacenter => NameMatch::Empty,
            // Only the long form has tags, or a host in the domain could never be told from one.
            NameMatch::Instances(_, Some(_)) if !name.starts_with('_') => NameMatch::Unknown,
            found => found,
        },
    }
}

/// `web`, `v1.web`, or as in RFC 2782 `_web._tcp` and `_web._v1`.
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

/// A service of which nothing is well does not exist, and so nobody keeps an empty answer.
fn instances_or_unknown(instances: &[Arc<Instance>], tag: Option<String>) -> NameMatch<'_> {
    let counts = |one: &Arc<Instance>| tag.as_ref().is_none_or(|tag| has_tag(one, tag));
    if instances.iter().any(counts) { NameMatch::Instances(instances, tag) } else { NameMatch::Unknown }
}

/// Whether an instance has a tag, whatever its case.
pub fn has_tag(instance: &Instance, tag: &str) -> bool {
    let lower = (!tag.is_ascii()).then(|| tag.to_lowercase());
    instance
        .service
        .tags
        .iter()
        .any(|own| lower.as_ref().map_or_else(|| own.eq_ignore_ascii_case(tag), |lower| own.to_lowercase() == *lower))
}

/// `0a000401` is 10.0.4.1; 32 digits are an address of IPv6.
fn parse_hex_address(hex: &str) -> Option<IpAddr> {
    let digits = hex.bytes().all(|byte| byte.is_ascii_hexdigit());
    match hex.len() {
        8 if digits => u32::from_str_radix(hex, 16).ok().map(|bits| Ipv4Addr::from(bits).into()),
        32 if digits => u128::from_str_radix(hex, 16).ok().map(|bits| Ipv6Addr::from(bits).into()),
        _ => None,
    }
}

/// The name that [`find`] reads as this address, without the domain.
pub fn address_name(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => format!("{:08x}.addr", address.to_bits()),
        IpAddr::V6(address) => format!("{:032x}.addr", address.to_bits()),
    }
}

/// The name of an address, without the domain.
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
