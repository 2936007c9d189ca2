//! Redirects a pod's connections from the former addresses of its peers to their present ones, from the virtual addresses of
//! exclusive routes to their backends, and from Docker's resolver address to the server's DNS server.
//!
//! The rules are in the pod's own namespace. Packets therefore leave it with their real source and destination, and every firewall
//! between networks and projects applies to them unchanged.

use crate::{
    error::Result,
    kernel::{
        nat_table::{self, Redirect},
        netfilter::Netfilter,
        resets,
    },
    pods::namespace,
};
use ipnet::Ipv4Net;
use model::{
    InstanceId,
    assignment::{Route, StackRedirects},
    network::{
        dataplane::{Dataplane, PodLink},
        ipv6::Prefix,
    },
};
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    path::Path,
};

/// The address at which Docker's containers have their DNS server.
pub const DOCKER_RESOLVER: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 11);
const DNS_PORT: u16 = 53;

/// The redirects of all pods on a server.
#[derive(Default)]
pub struct Redirects {
    wanted: Wanted,
    pods: BTreeMap<InstanceId, Pod>,
}

/// The part of the server's desired state from which each pod's rules follow.
#[derive(Default, PartialEq, Eq)]
struct Wanted {
    by_stack: StackRedirects,
    /// The backend of each exclusive route, by virtual address. The server's own rules would hide the address of a client on the
    /// backend's bridge.
    ///
    /// An address without a backend leads to itself. The kernel stops translating a namespace's open connections when its last
    /// rule is deleted.
    exclusive: BTreeMap<Ipv4Addr, Ipv4Addr>,
    /// The range and the IPv6 subnet of each network on the server.
    networks: Vec<(Ipv4Net, Option<Prefix>)>,
}

struct Pod {
    link: PodLink,
    /// The rules in the pod's namespace, if they are known.
    loaded: Option<Vec<Redirect>>,
    /// Why the last attempt to load rules failed.
    error: Option<String>,
}

impl Redirects {
    /// Brings all pods in line with `dataplane`. `directory` has their namespaces.
    ///
    /// Returns the sockets that were used. Closing one waits until the kernel has freed the old rules, so drop them together, and
    /// outside any lock.
    pub fn apply(&mut self, dataplane: &Dataplane, directory: &Path) -> Vec<Netfilter> {
        let further = dataplane.segments.iter().map(|segment| (segment.range, segment.ipv6));
        let networks = further.chain([(dataplane.range, dataplane.ipv6)]).collect();
        let routes = dataplane.routes.iter().filter(|route| route.exclusive);
        let backend = |route: &Route| route.targets.first().map(|target| *target.address.ip()).or(route.vip);
        let exclusive = routes.filter_map(|route| route.vip.zip(backend(route))).collect();
        let wanted = Wanted { by_stack: dataplane.redirects.clone(), exclusive, networks };
        let has_changed = wanted != self.wanted;
        self.wanted = wanted;
        let stale = self.pods.values_mut().filter(|pod| has_changed || pod.error.is_some());
        stale.filter_map(|pod| pod.update(&self.wanted, directory)).collect()
    }

    /// Loads the rules of a pod whose links have been set up. A failure does not keep the pod from starting.
    pub fn add(&mut self, link: &PodLink, directory: &Path) -> Option<Netfilter> {
        // Such a pod usually has no rules, and its start then need not enter its namespace.
        let is_plain = link.stack.is_none() && link.further.is_empty();
        let had_none = self.pods.get(&link.id).is_none_or(|known| known.loaded.as_ref().is_some_and(Vec::is_empty));
        let mut pod = Pod { link: link.clone(), loaded: (is_plain && had_none).then(Vec::new), error: None };
        let socket = pod.update(&self.wanted, directory);
        self.pods.insert(link.id, pod);
        socket
    }

    pub fn remove(&mut self, id: InstanceId) {
        self.pods.remove(&id);
    }

    /// Returns a warning if the rules of any pod could not be loaded.
    pub fn problem(&self) -> Option<String> {
        let why = self.pods.values().find_map(|pod| pod.error.as_ref())?;
        Some(format!("a container reaches neither {DOCKER_RESOLVER} nor the former addresses of services: {why}"))
    }
}

impl Pod {
    fn update(&mut self, wanted: &Wanted, directory: &Path) -> Option<Netfilter> {
        let rules = wanted.rules(&self.link);
        if self.loaded.as_ref() == Some(&rules) {
            return None;
        }
        let former = self.loaded.as_deref().unwrap_or_default();
        let result = load(&directory.join(self.link.id.to_string()), &rules, former, &wanted.new_backends(former));
        self.error = result.as_ref().err().map(ToString::to_string);
        self.loaded = result.is_ok().then_some(rules);
        result.ok().flatten()
    }
}

/// Loads rules into the namespace at `path`, and makes its UDP flows follow those that differ from `former`. TCP connections
/// to an address in `backends` are reset unless its backend has them.
fn load(path: &Path, rules: &[Redirect], former: &[Redirect], backends: &BTreeMap<IpAddr, IpAddr>) -> Result<Option<Netfilter>> {
    let Some(file) = namespace::open(path)? else { return Ok(None) };
    let mut targets: BTreeMap<IpAddr, IpAddr> = BTreeMap::new();
    targets.extend(former.iter().map(|rule| (rule.from, rule.from)).chain(rules.iter().map(|rule| (rule.from, rule.to))));
    targets.remove(&IpAddr::V4(DOCKER_RESOLVER));
    namespace::run_inside(&file, || {
        let mut netfilter = Netfilter::open()?;
        if rules.is_empty() && netfilter.table_handle(nat_table::TABLE)?.is_none() {
            return Ok(None);
        }
        netfilter.commit(&nat_table::transaction(rules))?;
        // Listing flows walks the table of the whole machine, which takes milliseconds.
        if !targets.is_empty() && has_udp_sockets() {
            netfilter.delete_misdirected_flows(&targets)?;
        }
        if !backends.is_empty() && resets::may_have_connection(&|address| backends.contains_key(&address)) {
            resets::reset(&mut netfilter, &|to, _| backends.get(&to.ip()).copied());
        }
        Ok(Some(netfilter))
    })
}

/// Whether the calling thread's network namespace has a UDP socket. Without one, no flow can continue.
fn has_udp_sockets() -> bool {
    let tables = ["udp", "udp6"].map(|name| std::fs::read_to_string(Path::new("/proc/thread-self/net").join(name)));
    tables.iter().flatten().any(|table| table.lines().nth(1).is_some())
}

impl Wanted {
    fn network_of(&self, address: Ipv4Addr) -> Option<(Ipv4Net, Option<Prefix>)> {
        self.networks.iter().find(|(range, _)| range.contains(&address)).copied()
    }

    /// Returns a pod's rules. Its peers are the services of its stack, and those of other stacks in its additional networks.
    /// Every pod has the rules of exclusive routes.
    fn rules(&self, link: &PodLink) -> Vec<Redirect> {
        let mut peers = link.stack.as_ref().and_then(|stack| self.by_stack.get(stack)).cloned().unwrap_or_default();
        for (range, _) in link.further.iter().filter_map(|own| self.network_of(own.address)) {
            peers.extend(self.by_stack.values().flat_map(|all| all.range(range.network()..=range.broadcast())));
        }
        peers.retain(|from, _| *from != link.address && link.further.iter().all(|own| own.address != *from));
        let resolver =
            Redirect { from: DOCKER_RESOLVER.into(), to: link.gateway.into(), port: Some(DNS_PORT), masquerade: false };
        let mut rules = Vec::from_iter(link.stack.is_some().then_some(resolver));
        rules.extend(self.translations(&peers));
        rules.extend(self.translations(&self.exclusive));
        rules
    }

    /// Returns the backends of exclusive routes that the rules `former` do not lead to, by virtual address.
    fn new_backends(&self, former: &[Redirect]) -> BTreeMap<IpAddr, IpAddr> {
        let rules = self.translations(&self.exclusive).into_iter();
        rules.filter(|rule| rule.from != rule.to && !former.contains(rule)).map(|rule| (rule.from, rule.to)).collect()
    }

    /// Returns the rules that lead each address to its target, also over IPv6.
    fn translations(&self, targets: &BTreeMap<Ipv4Addr, Ipv4Addr>) -> Vec<Redirect> {
        let mut rules = Vec::new();
        for (&from, &to) in targets {
            let (old, new) = (self.network_of(from), self.network_of(to));
            let rule = Redirect { from: from.into(), to: to.into(), port: None, masquerade: old != new };
            rules.push(rule);
            if let (Some((_, Some(old))), Some((_, Some(new)))) = (old, new) {
                rules.push(Redirect { from: old.address(from).into(), to: new.address(to).into(), ..rule });
            }
        }
        rules
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_changed_backend_is_new() {
        let wanted = |backend: &str| Wanted {
            exclusive: BTreeMap::from([(Ipv4Addr::new(10, 88, 0, 9), backend.parse().unwrap())]),
            networks: vec![("10.88.0.0/16".parse().unwrap(), None)],
            ..Wanted::default()
        };
        let (before, after) = (wanted("10.88.1.2"), wanted("10.88.2.2"));
        let former = before.translations(&before.exclusive);
        assert_eq!(former, [Redirect { from: [10, 88, 0, 9].into(), to: [10, 88, 1, 2].into(), port: None, masquerade: false }]);
        assert!(before.new_backends(&former).is_empty() && wanted("10.88.0.9").new_backends(&former).is_empty());
        assert_eq!(after.new_backends(&former), BTreeMap::from([(IpAddr::from([10, 88, 0, 9]), IpAddr::from([10, 88, 2, 2]))]));
    }
}
