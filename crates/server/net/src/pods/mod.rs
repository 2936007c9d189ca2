//! Sets up the networking of pods. Each pod has a namespace with `lo`, and for each of its networks a veth pair whose other end
//! is on that network's bridge.

pub mod delegated;
pub mod deletions;
pub mod interfaces;
pub mod lan;
pub mod namespace;
pub mod redirects;

use crate::{
    error::{Error, Result},
    firewall::{rules, table},
    identifiers::address_mac,
    ipv6::desired,
    kernel::{
        ipv6,
        netlink::{Netlink, Request},
        queries::Link,
        requests::{
            Change, address_request, default_route_request, link_request, loopback_source_request, mtu_request, new_link,
            path_request, policy_request, port_address_request, remove_link_request, set_up_flag,
        },
    },
    links::{
        repairs::{changes, without_ipv6},
        routing::Policy,
    },
    pods::{
        interfaces::{PodInterface, host_link, names, parse_host_link, pod_interfaces},
        namespace::{Namespace, Owner, ParentNamespace},
    },
    ports::connections,
};
use model::{InstanceId, network::dataplane::PodLink};
use rtnetlink::{
    packet_core::{NLM_F_CREATE, NLM_F_EXCL},
    packet_route::{
        RouteNetlinkMessage,
        link::{InfoBridgePort, InfoData, InfoKind, InfoPortData, InfoPortKind, InfoVeth, LinkAttribute, LinkInfo, LinkMessage},
    },
};
use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fs, io,
    os::fd::AsRawFd,
    path::{Path, PathBuf},
};

/// The name of a pod's interface on the default network.
const POD_INTERFACE: &str = "eth0";
/// The interface index of `lo` in every namespace (`LOOPBACK_IFINDEX`).
const LOOPBACK: u32 = 1;

/// The resources that are needed to set up and remove the networking of pods.
pub struct Pods<'a> {
    /// The directory with one namespace file for each pod.
    pub directory: &'a Path,
    /// A netlink socket in the server's namespace.
    pub netlink: &'a Netlink,
    /// The network namespace from which the pods' namespaces are created.
    pub parent_ns: &'a ParentNamespace,
    /// The path of the `nft` program.
    pub nft: &'a Path,
    /// The TCP ports that are closed to pods.
    pub control_ports: Vec<u16>,
}

impl Pods<'_> {
    /// Returns the path at which a pod's namespace is mounted.
    pub fn path(&self, id: InstanceId) -> PathBuf {
        self.directory.join(id.to_string())
    }

    /// Creates or repairs a pod's namespace and links, and returns the namespace's path. Each link costs a few netlink messages,
    /// however many other pods there are. `former` is the pod's previous configuration, if known.
    pub fn ensure(&self, pod: &PodLink, former: Option<&PodLink>) -> Result<PathBuf> {
        let wires = pod_interfaces(pod);
        let bridges: Vec<Link> = wires.iter().map(|interface| self.bridge(interface)).collect::<Result<_>>()?;
        let path = self.path(pod.id);
        let namespace = self.namespace(pod)?;
        if !namespace.new {
            self.remove_others(pod.id, former, &wires)?;
        }
        let relay = self.ensure_relay(pod, &namespace, &wires)?;
        let left_lan = !namespace.new && former.is_none_or(is_on_lan) && lan::remove_others(&namespace.netlink, &wires)?;
        if wires.is_empty() {
            namespace.netlink.batch(vec![switch_on_loopback()])?;
        }
        let (lans, bridged): (Vec<_>, Vec<_>) = wires.iter().zip(&bridges).partition(|(interface, _)| interface.lan.is_some());
        let port = |(interface, parent)| lan::Port {
            netlink: self.netlink,
            namespace: &namespace,
            relay: relay.as_ref(),
            interface,
            parent,
        };
        let ports: Vec<lan::Port<'_>> = lans.into_iter().map(port).collect();
        ports.iter().try_for_each(lan::Port::connect)?;
        // Load the rules before the interfaces come up, so that the first packet is already filtered.
        if let Some(relay) = &relay {
            namespace::run_inside(&relay.file, || {
                table::apply(self.nft, &rules::lan::render_relay_table(&wires, &self.control_ports))
            })?;
            ports.iter().try_for_each(|port| lan::relay::set_up(port, relay))?;
        } else if left_lan || is_on_lan(pod) || former.is_some_and(is_on_lan) {
            self.filter_lan(&namespace, &wires);
        }
        bridged.into_iter().try_for_each(|(interface, bridge)| self.ensure_link(&namespace, interface, bridge))?;
        ports.iter().try_for_each(|port| configure_lan(port, pod))?;
        if !namespace.new {
            wires
                .iter()
                .filter(|interface| interface.is_additional())
                .try_for_each(|interface| remove_old_routes(&namespace.netlink, interface))?;
        }
        if let Some(first) = wires.first().filter(|_| pod.stack.is_some()) {
            namespace.netlink.batch(vec![loopback_source_request(LOOPBACK, redirects::DOCKER_RESOLVER, first.address)])?;
        }
        let sources: BTreeSet<Policy> = wires.iter().filter_map(PodInterface::source_rule).collect();
        if !(namespace.new && sources.is_empty()) {
            let seen = namespace.netlink.policies()?;
            namespace.netlink.batch(changes(&seen, &sources, policy_request))?;
        }
        Ok(path)
    }

    /// Opens or creates a pod's namespace.
    fn namespace(&self, pod: &PodLink) -> Result<Namespace> {
        namespace::ensure_owned(&self.path(pod.id), self.parent_ns, if pod.delegated { Owner::Container } else { Owner::Server })
    }

    fn relay_path(&self, id: InstanceId) -> PathBuf {
        self.directory.join(format!("{id}.relay"))
    }

    /// Opens or creates the namespace that filters the pod's LAN traffic (the relay), and removes unneeded interfaces from it.
    /// Only a pod whose network namespace belongs to its own user namespace needs one. The actual owner is checked, because a
    /// container that an earlier release started still runs in a namespace that the server owns.
    fn ensure_relay(&self, pod: &PodLink, namespace: &Namespace, wires: &[PodInterface<'_>]) -> Result<Option<Namespace>> {
        if !(is_on_lan(pod) && delegated::is_delegated(&namespace.file)?) {
            return self.remove_relay(pod.id).map(|()| None);
        }
        let relay = namespace::ensure(&self.relay_path(pod.id), self.parent_ns)?;
        lan::relay::remove_others(&relay.netlink, wires)?;
        Ok(Some(relay))
    }

    /// Removes a pod's LAN relay namespace, if it has one. The relay's interfaces are deleted first, because the kernel destroys
    /// a namespace asynchronously.
    fn remove_relay(&self, id: InstanceId) -> Result<()> {
        let path = self.relay_path(id);
        let Some(file) = namespace::open(&path)? else { return Ok(()) };
        lan::relay::remove_others(&namespace::run_inside(&file, Netlink::open)?, &[])?;
        namespace::remove(&path)
    }

    /// Returns whether a system container has removed the address or route of one of its links.
    pub fn has_lost_link(&self, pod: &PodLink) -> bool {
        let check = |file| namespace::run_inside(&file, || Ok(delegated::has_lost_link(&pod_interfaces(pod)))).unwrap_or(false);
        pod.delegated && namespace::open(&self.path(pod.id)).ok().flatten().is_some_and(check)
    }

    /// Returns the bridge or physical interface that a pod's link attaches to.
    fn bridge(&self, interface: &PodInterface<'_>) -> Result<Link> {
        let link = self.netlink.link(interface.bridge)?;
        match interface.lan {
            Some(_) => link.filter(|link| link.up).ok_or_else(|| Error::NoInterface(interface.bridge.to_owned())),
            None => link.ok_or_else(|| Error::NoBridge(interface.bridge.to_owned())),
        }
    }

    /// Replaces the LAN filter in a pod's namespace. Kernels before 5.16 have no egress hook, so there the pod stays unfiltered
    /// and a warning is logged.
    fn filter_lan(&self, namespace: &Namespace, wires: &[PodInterface<'_>]) {
        let text = rules::lan::render_pod_table(wires, &self.control_ports);
        if let Err(error) = namespace::run_inside(&namespace.file, || table::apply(self.nft, &text)) {
            tracing::warn!(%error, "a container on a LAN can send from addresses that are not its own");
        }
    }

    /// Opens a netlink socket in a pod's namespace, or returns `None` if the pod has no namespace.
    fn open_netlink(&self, id: InstanceId) -> Result<Option<Netlink>> {
        namespace::open(&self.path(id))?.map(|file| namespace::run_inside(&file, Netlink::open)).transpose()
    }

    /// Removes a pod's links except those in `kept`. The candidates are the links of the previous configuration `former` or,
    /// without one, every link name that the pod can have.
    fn remove_others(&self, id: InstanceId, former: Option<&PodLink>, kept: &[PodInterface<'_>]) -> Result<()> {
        let all = former
            .map_or_else(|| names(id).collect(), |pod| pod_interfaces(pod).into_iter().map(|interface| interface.host).collect());
        let others = Vec::into_iter(all).filter(|name| kept.iter().all(|interface| interface.host != *name));
        self.netlink.batch(others.map(|name| remove_link_request(&name)).collect())
    }

    /// Creates or repairs one link of a pod. A link that had another address is recreated.
    fn ensure_link(&self, namespace: &Namespace, interface: &PodInterface<'_>, bridge: &Link) -> Result<()> {
        let known = || -> Result<bool> {
            let inside = namespace.netlink.link(&interface.inside)?;
            // The link's MAC address shows whether it had another IP address. A MAC address that Roost did not derive shows
            // nothing, so it is corrected without recreating the link.
            let mac = address_mac(interface.address);
            let same = |link: Link| link.mac == mac || !(interface.is_additional() || link.mac.starts_with(&mac[..2]));
            Ok(self.netlink.link(&interface.host)?.is_some() && inside.is_some_and(same))
        };
        if namespace.new || !known()? {
            self.connect(namespace, interface, bridge.mtu)?;
        }
        let port = self.index(&interface.host)?;
        let mut orders = attach(&interface.host, port, bridge);
        orders.push(port_address_request(port, address_mac(interface.address)));
        self.netlink.batch(orders)?;
        let index = index(&namespace.netlink, &interface.inside)?;
        namespace.netlink.batch(ipv4_requests(interface, index, bridge.mtu))?;
        namespace.netlink.batch(ipv6_requests(interface, index))
    }

    /// Creates an isolated namespace that has only a loopback interface.
    pub fn ensure_isolated(&self, pod: &PodLink) -> Result<PathBuf> {
        let namespace = self.namespace(pod)?;
        self.remove_others(pod.id, None, &[])?;
        self.remove_relay(pod.id)?;
        namespace.netlink.batch(vec![switch_on_loopback()])?;
        Ok(self.path(pod.id))
    }

    fn index(&self, host: &str) -> Result<u32> {
        index(self.netlink, host)
    }

    /// Creates the veth pair. If parts of an earlier pair are in the way, removes them and retries.
    fn connect(&self, namespace: &Namespace, interface: &PodInterface<'_>, mtu: u32) -> Result<()> {
        match self.netlink.batch(vec![veth_request(namespace, interface, mtu)]) {
            Err(Error::Kernel { source, .. }) if source.raw_os_error() == Some(libc::EEXIST) => {}
            done => return done,
        }
        namespace.netlink.batch(vec![remove_link_request(&interface.inside)])?;
        self.netlink.batch(vec![remove_link_request(&interface.host), veth_request(namespace, interface, mtu)])
    }

    /// Removes a pod's links and unmounts its namespace.
    pub fn remove(&self, id: InstanceId, former: Option<&PodLink>) -> Result<()> {
        self.remove_others(id, former, &[])?;
        self.remove_relay(id)?;
        // Delete LAN interfaces explicitly. The kernel destroys a namespace asynchronously, and a macvlan would keep its address
        // until then.
        if former.is_none_or(is_on_lan)
            && let Some(inside) = self.open_netlink(id)?
        {
            lan::remove_others(&inside, &[])?;
        }
        namespace::remove(&self.path(id))
    }

    /// Returns the pods that have a namespace or a link on this server.
    pub fn observe(&self) -> Result<BTreeSet<InstanceId>> {
        let mut found: BTreeSet<_> = self.netlink.links()?.iter().filter_map(|link| parse_host_link(&link.name)).collect();
        let failed = |e| Error::kernel(format!("list {}", self.directory.display()), e);
        match fs::read_dir(self.directory) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            entries => {
                for entry in entries.map_err(failed)? {
                    found.extend(entry.map_err(failed)?.file_name().to_str().and_then(|name| name.parse::<InstanceId>().ok()));
                }
            }
        }
        Ok(found)
    }

    /// Returns the pods in `wanted` with a link that is missing, down, detached, or without its address or its bridge's MTU.
    pub fn find_broken(&self, wanted: &BTreeMap<InstanceId, PodLink>) -> Result<Vec<PodLink>> {
        let links = self.netlink.links()?;
        let links: HashMap<&str, &Link> = links.iter().map(|link| (link.name.as_str(), link)).collect();
        let is_loose = |interface: &PodInterface<'_>| {
            let Some(bridge) = links.get(interface.bridge) else { return false };
            let is_on = |link: &Link| {
                if interface.lan.is_some() {
                    lan::has_parent(link, bridge)
                } else {
                    (link.master, link.mtu) == (Some(bridge.index), bridge.mtu)
                }
            };
            links.get(interface.host.as_str()).is_none_or(|link| !link.up || !is_on(link))
        };
        Ok(wanted.values().filter(|pod| pod_interfaces(pod).iter().any(is_loose) || self.has_lost_link(pod)).cloned().collect())
    }

    /// Sets the MTU on both ends of every pod's link to the default network.
    pub fn set_mtu(&self, mtu: u32) -> Result<()> {
        for id in self.observe()? {
            let host = host_link(id);
            // Links to additional networks keep the MTU of their own network.
            let Some(link) = self.netlink.link(&host)? else { continue };
            if link.mtu != mtu {
                self.netlink.batch(vec![mtu_request(&host, link.index, mtu)])?;
            }
            let Some(file) = namespace::open(&self.path(id))? else { continue };
            let netlink = namespace::run_inside(&file, Netlink::open)?;
            if let Some(link) = netlink.link(POD_INTERFACE)?.filter(|link| link.mtu != mtu) {
                netlink.batch(vec![mtu_request(POD_INTERFACE, link.index, mtu)])?;
            }
        }
        Ok(())
    }

    /// Counts the established inbound TCP connections of a pod.
    pub fn connections(&self, id: InstanceId) -> Result<u32> {
        let file = namespace::open(&self.path(id))?.ok_or(Error::NoPod(id))?;
        namespace::run_inside(&file, connections::count)
    }

    /// Returns the bytes that a pod has received and sent. The counters of the host's ends are swapped to get the pod's view.
    pub fn traffic(&self, id: InstanceId, known: Option<&PodLink>) -> Result<(u64, u64)> {
        let hosts = known
            .map_or_else(|| vec![host_link(id)], |pod| pod_interfaces(pod).into_iter().map(|interface| interface.host).collect());
        let mut on_lans = (0, 0);
        for interface in
            known.filter(|pod| is_on_lan(pod)).into_iter().flat_map(pod_interfaces).filter(|interface| interface.lan.is_some())
        {
            let link = self.open_netlink(id)?.ok_or(Error::NoPod(id))?.link_with_counters(&interface.inside)?.unwrap_or_default();
            on_lans = (on_lans.0 + link.bytes.0, on_lans.1 + link.bytes.1);
        }
        hosts.iter().try_fold(on_lans, |(received, sent), host| {
            let (from_pod, to_pod) = self.netlink.link_with_counters(host)?.ok_or(Error::NoPod(id))?.bytes;
            Ok((received + to_pod, sent + from_pod))
        })
    }

    /// Removes every pod's network.
    pub fn clear(&self) -> Result<()> {
        let mut first = Ok(());
        for id in self.observe()? {
            first = first.and(self.remove(id, None));
        }
        first
    }
}

/// Whether a pod has a link to a physical LAN.
pub fn is_on_lan(pod: &PodLink) -> bool {
    pod.further.iter().any(|link| link.lan.is_some())
}

/// Sets a pod's LAN interface up, and adds its address and routes.
fn configure_lan(port: &lan::Port<'_>, pod: &PodLink) -> Result<()> {
    let inside = &port.namespace.netlink;
    inside.batch(ipv4_requests(port.interface, index(inside, &port.interface.inside)?, port.mtu()))?;
    port.route_to_server(pod.gateway)
}

fn index(netlink: &Netlink, name: &str) -> Result<u32> {
    let gone = || Error::kernel(format!("look for link {name}"), io::Error::from_raw_os_error(libc::ENODEV));
    Ok(netlink.link(name)?.ok_or_else(gone)?.index)
}

/// Builds one request that creates a veth pair, with one end on the host and the other in the pod's namespace. The pod's MAC
/// address is derived from its IP address, so that ARP entries for an earlier pod with that address stay valid.
fn veth_request(namespace: &Namespace, interface: &PodInterface<'_>, mtu: u32) -> Request {
    // By default the kernel creates a queue for each processor, and then waits for an RCU grace period to disable all but one.
    let common = [LinkAttribute::Mtu(mtu), LinkAttribute::NumTxQueues(1), LinkAttribute::NumRxQueues(1)];
    let mut peer = LinkMessage::default();
    peer.attributes.push(LinkAttribute::IfName(interface.inside.clone()));
    peer.attributes.push(LinkAttribute::Address(address_mac(interface.address).to_vec()));
    peer.attributes.extend(common.clone());
    peer.attributes.push(LinkAttribute::NetNsFd(namespace.file.as_raw_fd()));
    let mut message = new_link(&interface.host, InfoKind::Veth, Some(InfoData::Veth(InfoVeth::Peer(peer))));
    message.attributes.extend(common);
    link_request(format!("add link {}", interface.host), message, NLM_F_CREATE | NLM_F_EXCL)
}

/// Builds the requests that attach the host's end to the bridge and set it up.
fn attach(host: &str, index: u32, bridge: &Link) -> Vec<Request> {
    let mut message = LinkMessage::default();
    message.header.index = index;
    set_up_flag(&mut message);
    message.attributes.push(LinkAttribute::Controller(bridge.index));
    message.attributes.push(LinkAttribute::Mtu(bridge.mtu));
    vec![without_ipv6(host, index), link_request(format!("attach link {host}"), message, 0), bridge_port_request(host, index)]
}

/// Builds the request that configures a pod's bridge port. The port is locked to the pod's own MAC address (kernels before 5.18
/// ignore this), learns no other addresses, and receives no unknown unicast.
///
/// Hairpin mode lets a pod reach itself through a published port. That is needed when `br_netfilter`, which Docker and Kubernetes
/// load, applies NAT to packets inside the bridge.
fn bridge_port_request(host: &str, index: u32) -> Request {
    let mut message = LinkMessage::default();
    message.header.index = index;
    let settings = vec![
        InfoBridgePort::HairpinMode(true),
        InfoBridgePort::Learning(false),
        InfoBridgePort::UnicastFlood(false),
        InfoBridgePort::Locked(true),
    ];
    let port = vec![LinkInfo::PortKind(InfoPortKind::Bridge), LinkInfo::PortData(InfoPortData::BridgePort(settings))];
    message.attributes.push(LinkAttribute::LinkInfo(port));
    let message = RouteNetlinkMessage::NewLink(message);
    Request { what: format!("set bridge port {host}"), message, flags: 0, ignored_errnos: &[] }
}

fn switch_on_loopback() -> Request {
    let mut loopback = LinkMessage::default();
    loopback.header.index = LOOPBACK;
    set_up_flag(&mut loopback);
    link_request("switch on lo".into(), loopback, 0)
}

/// Builds the requests that set the pod's interface and `lo` up, with the address and routes. Existing entries are replaced.
fn ipv4_requests(interface: &PodInterface<'_>, index: u32, mtu: u32) -> Vec<Request> {
    let mut inside = LinkMessage::default();
    inside.header.index = index;
    set_up_flag(&mut inside);
    inside.attributes.push(LinkAttribute::Address(address_mac(interface.address).to_vec()));
    inside.attributes.push(LinkAttribute::Mtu(mtu));
    let default = interface.source_rule().is_none().then(|| default_route_request(index, interface.gateway));
    let first = [
        switch_on_loopback(),
        without_ipv6(&interface.inside, index),
        link_request(format!("switch on {}", interface.inside), inside, 0),
        address_request(Change::Add, index, interface.address, interface.prefix),
    ];
    first
        .into_iter()
        .chain(default)
        .chain(interface.paths().into_iter().map(|path| path_request(Change::Add, index, path)))
        .collect()
}

/// Removes Roost's routes that a link no longer needs. The link itself stays when the pod joins or leaves another network, or
/// when a network rule is deleted.
fn remove_old_routes(inside: &Netlink, interface: &PodInterface<'_>) -> Result<()> {
    let index = index(inside, &interface.inside)?;
    let mut orders: Vec<_> =
        inside.paths(index)?.difference(&interface.paths()).map(|old| path_request(Change::Remove, index, *old)).collect();
    if let Some((items, _)) = interface.ipv6.map(|settings| desired::pod_items(interface, settings)) {
        let old = inside.routes6()?.into_iter().filter(|(link, item)| *link == index && !items.contains(item));
        orders.extend(old.map(|(_, item)| ipv6::request(Change::Remove, index, item)));
    }
    inside.batch(orders)
}

/// Builds the requests for the IPv6 addresses, routes and policy rule of a pod's interface.
fn ipv6_requests(interface: &PodInterface<'_>, index: u32) -> Vec<Request> {
    let Some((items, source)) = interface.ipv6.map(|settings| desired::pod_items(interface, settings)) else { return Vec::new() };
    // `EACCES`: the container has disabled IPv6 for itself, as `--sysctl` allows.
    let add = |item| Request { ignored_errnos: &[libc::EEXIST, libc::EACCES], ..ipv6::request(Change::Add, index, item) };
    items.into_iter().map(add).chain(ipv6::source_requests(interface.table(), source)).collect()
}
