//! Pods' own networks: a namespace with `lo`, and for each network of the pod a link whose other end is on that network's bridge.

pub mod delegated;
pub mod interfaces;
pub mod lan;
pub mod namespace;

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
            Change, address_request, default_route_request, link_request, new_link, path_request, policy_request,
            port_address_request, remove_link_request, set_up_flag,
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
use api::{InstanceId, network::dataplane::PodLink};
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

/// The pod's end of its link to the cluster's network.
const POD_INTERFACE: &str = "eth0";
/// The loopback link's number in every namespace (`LOOPBACK_IFINDEX`).
const LOOPBACK: u32 = 1;

/// Where namespaces are held, and the socket of the server's own.
pub struct Pods<'a> {
    /// One file per pod.
    pub directory: &'a Path,
    /// In the server's namespace.
    pub netlink: &'a Netlink,
    /// What new namespaces are made from.
    pub parent_ns: &'a ParentNamespace,
    /// The program that changes rules.
    pub nft: &'a Path,
    /// TCP ports of managers and agents.
    pub control_ports: &'a [u16],
}

impl Pods<'_> {
    /// Where its namespace is held.
    pub fn path(&self, id: InstanceId) -> PathBuf {
        self.directory.join(id.to_string())
    }

    /// Makes a pod's namespace and links, or puts right what differs. A handful of messages for each, whatever else is there.
    /// `former` is what it was before, as far as that is known.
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
        // Before the interfaces are up: their first packet has to pass the new rules.
        if let Some(relay) = &relay {
            namespace::run_inside(&relay.file, || {
                table::apply(self.nft, &rules::lan::render_relay_table(&wires, self.control_ports))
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

    /// Opens or creates the relay of a pod that needs one, and removes what the pod no longer needs of it. The namespace's real owner
    /// decides, because a container that an earlier release started still runs in a namespace of the server's.
    fn ensure_relay(&self, pod: &PodLink, namespace: &Namespace, wires: &[PodInterface<'_>]) -> Result<Option<Namespace>> {
        if !(is_on_lan(pod) && delegated::is_delegated(&namespace.file)?) {
            return self.remove_relay(pod.id).map(|()| None);
        }
        let relay = namespace::ensure(&self.relay_path(pod.id), self.parent_ns)?;
        lan::relay::remove_others(&relay.netlink, wires)?;
        Ok(Some(relay))
    }

    /// Removes a pod's relay, if it has one. Its interfaces go first, because the kernel removes a namespace only later.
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

    /// The bridge or physical interface that a link is on.
    fn bridge(&self, interface: &PodInterface<'_>) -> Result<Link> {
        let link = self.netlink.link(interface.bridge)?;
        match interface.lan {
            Some(_) => link.filter(|link| link.up).ok_or_else(|| Error::NoInterface(interface.bridge.to_owned())),
            None => link.ok_or_else(|| Error::NoBridge(interface.bridge.to_owned())),
        }
    }

    /// Replaces the rules in a pod's namespace. Kernels before 5.16 have no egress hook: there the pod goes without.
    fn filter_lan(&self, namespace: &Namespace, wires: &[PodInterface<'_>]) {
        let text = rules::lan::render_pod_table(wires, self.control_ports);
        if let Err(error) = namespace::run_inside(&namespace.file, || table::apply(self.nft, &text)) {
            tracing::warn!(%error, "a container on a LAN can send from addresses that are not its own");
        }
    }

    /// A socket in the namespace of a pod, if it has one.
    fn open_netlink(&self, id: InstanceId) -> Result<Option<Netlink>> {
        namespace::open(&self.path(id))?.map(|file| namespace::run_inside(&file, Netlink::open)).transpose()
    }

    /// Removes links that a pod is to have no more: of those that it had, or of all that there can be.
    fn remove_others(&self, id: InstanceId, former: Option<&PodLink>, kept: &[PodInterface<'_>]) -> Result<()> {
        let all = former
            .map_or_else(|| names(id).collect(), |pod| pod_interfaces(pod).into_iter().map(|interface| interface.host).collect());
        let others = Vec::into_iter(all).filter(|name| kept.iter().all(|interface| interface.host != *name));
        self.netlink.batch(others.map(|name| remove_link_request(&name)).collect())
    }

    /// Makes one link of a pod, or puts right what differs. One that had another address is made anew.
    fn ensure_link(&self, namespace: &Namespace, interface: &PodInterface<'_>, bridge: &Link) -> Result<()> {
        let known = || -> Result<bool> {
            let inside = namespace.netlink.link(&interface.inside)?;
            // A MAC address that is not of our making says nothing of the address, and is put right in place.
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

    /// Makes a namespace that leads nowhere, with its own loopback.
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

    /// Makes the pair of links. What is left of a former pair is removed first.
    fn connect(&self, namespace: &Namespace, interface: &PodInterface<'_>, mtu: u32) -> Result<()> {
        match self.netlink.batch(vec![veth_request(namespace, interface, mtu)]) {
            Err(Error::Kernel { source, .. }) if source.raw_os_error() == Some(libc::EEXIST) => {}
            done => return done,
        }
        namespace.netlink.batch(vec![remove_link_request(&interface.inside)])?;
        self.netlink.batch(vec![remove_link_request(&interface.host), veth_request(namespace, interface, mtu)])
    }

    /// Removes a pod's links and lets go of its namespace.
    pub fn remove(&self, id: InstanceId, former: Option<&PodLink>) -> Result<()> {
        self.remove_others(id, former, &[])?;
        self.remove_relay(id)?;
        // The kernel removes a namespace later, and a macvlan would hold its address until then.
        if former.is_none_or(is_on_lan)
            && let Some(inside) = self.open_netlink(id)?
        {
            lan::remove_others(&inside, &[])?;
        }
        namespace::remove(&self.path(id))
    }

    /// Pods with a namespace or link here.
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

    /// Which of these pods have a link that is not there, not on its bridge, switched off, or without its address.
    pub fn find_broken(&self, wanted: &BTreeMap<InstanceId, PodLink>) -> Result<Vec<PodLink>> {
        let links = self.netlink.links()?;
        let links: HashMap<&str, &Link> = links.iter().map(|link| (link.name.as_str(), link)).collect();
        let is_loose = |interface: &PodInterface<'_>| {
            let Some(bridge) = links.get(interface.bridge) else { return false };
            let is_on = |link: &Link| {
                if interface.lan.is_some() { lan::has_parent(link, bridge) } else { link.master == Some(bridge.index) }
            };
            links.get(interface.host.as_str()).is_none_or(|link| !link.up || !is_on(link))
        };
        Ok(wanted.values().filter(|pod| pod_interfaces(pod).iter().any(is_loose) || self.has_lost_link(pod)).cloned().collect())
    }

    /// Gives both ends of every pod's link to the cluster's network this MTU.
    pub fn set_mtu(&self, mtu: u32) -> Result<()> {
        for id in self.observe()? {
            let host = host_link(id);
            // Its links to further networks are of those networks' size.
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

    /// Established TCP connections to the pod.
    pub fn connections(&self, id: InstanceId) -> Result<u32> {
        let file = namespace::open(&self.path(id))?.ok_or(Error::NoPod(id))?;
        namespace::run_inside(&file, connections::count)
    }

    /// Bytes received and sent by the pod: the host's ends see them the other way round.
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

fn is_on_lan(pod: &PodLink) -> bool {
    pod.further.iter().any(|link| link.lan.is_some())
}

/// Switches a pod's link to a LAN on, with address and routes.
fn configure_lan(port: &lan::Port<'_>, pod: &PodLink) -> Result<()> {
    let inside = &port.namespace.netlink;
    inside.batch(ipv4_requests(port.interface, index(inside, &port.interface.inside)?, port.mtu()))?;
    port.route_to_server(pod.gateway)
}

fn index(netlink: &Netlink, name: &str) -> Result<u32> {
    let gone = || Error::kernel(format!("look for link {name}"), io::Error::from_raw_os_error(libc::ENODEV));
    Ok(netlink.link(name)?.ok_or_else(gone)?.index)
}

/// Makes the pair in one message: the host's end here, the other in the pod's namespace. Its link address comes from the
/// address, so that neighbours who remember a former pod with the same address are not misled.
fn veth_request(namespace: &Namespace, interface: &PodInterface<'_>, mtu: u32) -> Request {
    let mut peer = LinkMessage::default();
    peer.attributes.push(LinkAttribute::IfName(interface.inside.clone()));
    peer.attributes.push(LinkAttribute::Address(address_mac(interface.address).to_vec()));
    peer.attributes.push(LinkAttribute::Mtu(mtu));
    peer.attributes.push(LinkAttribute::NetNsFd(namespace.file.as_raw_fd()));
    let mut message = new_link(&interface.host, InfoKind::Veth, Some(InfoData::Veth(InfoVeth::Peer(peer))));
    message.attributes.push(LinkAttribute::Mtu(mtu));
    link_request(format!("add link {}", interface.host), message, NLM_F_CREATE | NLM_F_EXCL)
}

/// Puts the host's end on the bridge and switches it on.
fn attach(host: &str, index: u32, bridge: &Link) -> Vec<Request> {
    let mut message = LinkMessage::default();
    message.header.index = index;
    set_up_flag(&mut message);
    message.attributes.push(LinkAttribute::Controller(bridge.index));
    message.attributes.push(LinkAttribute::Mtu(bridge.mtu));
    vec![without_ipv6(host, index), link_request(format!("attach link {host}"), message, 0), bridge_port_request(host, index)]
}

/// How the bridge treats a pod's end. It takes nothing from it but what comes from the pod's own link address, which it is told (kernels
/// before 5.18 do not look), learns no other, and gives it nothing that is meant for addresses it does not know.
///
/// It may send a packet back to where it came from: a pod that reaches itself through a published port, where the kernel filters bridged
/// packets (`br_netfilter`, which Docker and Kubernetes load) and so leads them astray within the bridge.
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

/// Switches on what is inside, with address and routes. Each is put in place of what was there.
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

/// Removes our routes that a link is to have no more. A link outlives them when the pod joins or leaves another network, or a rule goes.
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

/// The same for IPv6.
fn ipv6_requests(interface: &PodInterface<'_>, index: u32) -> Vec<Request> {
    let Some((items, source)) = interface.ipv6.map(|settings| desired::pod_items(interface, settings)) else { return Vec::new() };
    // `EACCES`: the container has disabled IPv6 for itself, as `--sysctl` allows.
    let add = |item| Request { ignored_errnos: &[libc::EEXIST, libc::EACCES], ..ipv6::request(Change::Add, index, item) };
    items.into_iter().map(add).chain(ipv6::source_requests(interface.table(), source)).collect()
}

fn mtu_request(name: &str, index: u32, mtu: u32) -> Request {
    let mut message = LinkMessage::default();
    message.header.index = index;
    message.attributes.push(LinkAttribute::Mtu(mtu));
    link_request(format!("set MTU of {name}"), message, 0)
}
