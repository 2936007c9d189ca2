//! Connects a pod to a physical LAN with a macvlan on the server's interface. That interface is not changed, so the server cannot
//! lose its connectivity.
//!
//! A macvlan cannot reach its parent interface. An extra veth pair therefore connects the pod to the server, for DNS, health
//! checks and published ports.

pub mod relay;

use crate::{
    error::{Error, Result},
    identifiers::address_mac,
    kernel::{
        netlink::{Netlink, Request},
        queries::Link,
        requests::{Change, address_request, link_request, neighbour_request, new_link, remove_link_request, subnet_request},
        sysctl,
    },
    links::{
        repairs::{ensure_settings, link_repairs},
        routing::MAIN_TABLE,
    },
    pods::{
        interfaces::PodInterface,
        namespace::{self, Namespace},
    },
};
use ipnet::Ipv4Net;
use rtnetlink::{
    packet_core::{NLM_F_CREATE, NLM_F_EXCL},
    packet_route::{
        RouteNetlinkMessage,
        link::{InfoData, InfoKind, InfoMacVlan, InfoVeth, LinkAttribute, LinkMessage, MacVlanMode},
        route::RouteAttribute,
    },
};
use std::{
    net::{IpAddr, Ipv4Addr},
    os::fd::AsRawFd as _,
};

const MACVLAN: &str = "macvlan";
const VETH: &str = "veth";

/// One pod's connection to a LAN.
pub struct Port<'a> {
    /// A netlink socket in the server's namespace.
    pub netlink: &'a Netlink,
    /// The pod's network namespace.
    pub namespace: &'a Namespace,
    /// The separate namespace that holds the macvlan if root in the pod can administer the pod's own namespace. See [`relay`].
    pub relay: Option<&'a Namespace>,
    /// The desired configuration of the pod's interface.
    pub interface: &'a PodInterface<'a>,
    /// The server's interface on the LAN, which is the macvlan's parent.
    pub parent: &'a Link,
}

impl Port<'_> {
    /// Returns the parent interface's MTU, or the network's configured MTU if that is smaller.
    pub fn mtu(&self) -> u32 {
        self.interface.lan.and_then(|lan| lan.mtu).map_or(self.parent.mtu, |asked| asked.min(self.parent.mtu))
    }

    /// Returns the server's own addresses on the LAN.
    fn server_addresses(&self) -> Result<Vec<Ipv4Addr>> {
        let own = self.netlink.addresses()?.into_iter().filter_map(|(_, own, _)| match own {
            IpAddr::V4(own) if self.subnet().contains(&own) => Some(own),
            _ => None,
        });
        Ok(own.collect())
    }

    /// Fails if the pod's address belongs to the server, or if the parent interface is a port of a bridge or bond.
    fn check(&self) -> Result<()> {
        let (name, address) = (&self.parent.name, self.interface.address);
        if self.server_addresses()?.contains(&address) {
            return Err(Error::BadLink(format!("address {address} is this server's own: give the container another with --ip")));
        }
        if self.parent.master.is_some() {
            return Err(Error::BadLink(format!("interface {name} is a port of a bridge or bond: make the network on that one")));
        }
        Ok(())
    }

    /// Creates the macvlan and the veth pair, unless they already exist.
    pub fn connect(&self) -> Result<()> {
        let Self { netlink, namespace, relay, interface, parent } = *self;
        let kind = if relay.is_some() { VETH } else { MACVLAN };
        let is_right = |link: Link| link.kind == kind && link.mac == address_mac(interface.address);
        let has_pair = netlink.link(&interface.host)?.is_some_and(|host| has_parent(&host, parent))
            && namespace.netlink.link(&self.peer())?.is_some();
        let has_relay = relay.map_or(Ok(true), |relay| relay::is_connected(self, relay))?;
        if has_pair && has_relay && namespace.netlink.link(&interface.inside)?.is_some_and(is_right) {
            return Ok(());
        }
        self.check()?;
        namespace.netlink.batch(vec![remove_link_request(&interface.inside)])?;
        netlink.batch(vec![remove_link_request(&interface.host)])?;
        relay.map_or_else(|| self.add_macvlan_to_pod(), |relay| relay::connect(self, relay))?;
        netlink.batch(vec![self.pair()])?;
        let index = existing(&namespace.netlink, &interface.inside)?.index;
        namespace.netlink.batch(vec![address_request(Change::Add, index, interface.address, interface.prefix)])?;
        namespace::run_inside(&namespace.file, || {
            // The pod's filter drops IPv6, so it must not get a route from the LAN's router. The sysctl is missing on a kernel
            // without IPv6.
            let _ = sysctl::ensure(&format!("net/ipv6/conf/{}/disable_ipv6", interface.inside), 1);
            // A gratuitous ARP tells switches and neighbours where the address is now.
            sysctl::ensure(&format!("net/ipv4/conf/{}/arp_notify", interface.inside), 1).map(drop)
        })
    }

    /// Creates the macvlan under another name and renames it. Older kernels check a new name in the caller's namespace, where `eth0`
    /// is taken.
    fn add_macvlan_to_pod(&self) -> Result<()> {
        let Self { netlink, namespace, interface, .. } = *self;
        netlink.batch(vec![self.macvlan(namespace)])?;
        let mut rename = LinkMessage::default();
        rename.header.index = existing(&namespace.netlink, &interface.host)?.index;
        rename.attributes.push(LinkAttribute::IfName(interface.inside.clone()));
        namespace.netlink.batch(vec![link_request(format!("name link {}", interface.inside), rename, 0)])
    }

    /// Adds the routes between the pod and its server: to `gateway`, which serves DNS, and to the server's addresses on the LAN.
    pub fn route_to_server(&self, gateway: Ipv4Addr) -> Result<()> {
        let Self { netlink, namespace, interface, parent, .. } = *self;
        let (host, peer) = (existing(netlink, &interface.host)?, existing(&namespace.netlink, &self.peer())?);
        let (mut outside, _) = link_repairs(&host, host_mac(parent), self.mtu());
        outside.push(neighbour_request(Change::Add, host.index, (interface.address, address_mac(interface.address))));
        outside.push(route(host.index, interface.address.into(), MAIN_TABLE));
        netlink.batch(outside)?;
        ensure_settings(&interface.host)?;
        let (mut inside, _) = link_repairs(&peer, address_mac(interface.address), self.mtu());
        inside.push(address_request(Change::Add, peer.index, interface.address, 32));
        for server in self.server_addresses()?.iter().chain([&gateway]) {
            inside.push(neighbour_request(Change::Add, peer.index, (*server, host_mac(parent))));
            inside.push(route(peer.index, (*server).into(), interface.table()));
            // Add the route to the main table too, except for the DNS address if another interface has the default route.
            if *server != gateway || interface.source_rule().is_none() {
                inside.push(route(peer.index, (*server).into(), MAIN_TABLE));
            }
        }
        inside.push(route(existing(&namespace.netlink, &interface.inside)?.index, self.subnet(), interface.table()));
        namespace.netlink.batch(inside)
    }

    fn subnet(&self) -> Ipv4Net {
        Ipv4Net::new_assert(self.interface.address, self.interface.prefix).trunc()
    }

    /// Returns the name of the pod's end of the veth pair.
    fn peer(&self) -> String {
        format!("host{}", self.interface.number)
    }

    /// Returns the attributes that give a new interface the pod's MAC address and put it into `namespace`.
    fn placement_attributes(&self, namespace: &Namespace) -> [LinkAttribute; 2] {
        [LinkAttribute::Address(address_mac(self.interface.address).to_vec()), LinkAttribute::NetNsFd(namespace.file.as_raw_fd())]
    }

    fn macvlan(&self, namespace: &Namespace) -> Request {
        let mode = InfoData::MacVlan(vec![InfoMacVlan::Mode(MacVlanMode::Bridge)]);
        let mut message = new_link(&self.interface.host, InfoKind::MacVlan, Some(mode));
        message.attributes.push(LinkAttribute::Link(self.parent.index));
        message.attributes.extend(self.placement_attributes(namespace));
        link_request(format!("add a macvlan to interface {}", self.parent.name), message, NLM_F_CREATE | NLM_F_EXCL)
    }

    fn pair(&self) -> Request {
        let mut peer = LinkMessage::default();
        peer.attributes.push(LinkAttribute::IfName(self.peer()));
        peer.attributes.extend(self.placement_attributes(self.namespace));
        let mut message = new_link(&self.interface.host, InfoKind::Veth, Some(InfoData::Veth(InfoVeth::Peer(peer))));
        message.attributes.push(LinkAttribute::Address(host_mac(self.parent).to_vec()));
        link_request(format!("add link {}", self.interface.host), message, NLM_F_CREATE | NLM_F_EXCL)
    }
}

/// Returns the MAC address for the server's end of the veth pair, which encodes the index of the LAN interface `parent`. If that
/// interface is recreated, it loses its macvlans and gets a new index. The server can then detect the loss without entering any
/// pod.
fn host_mac(parent: &Link) -> [u8; 6] {
    let [a, b, c, d] = parent.index.to_be_bytes();
    [0x06, 0x52, a, b, c, d]
}

/// Whether the server's end of a veth pair was created together with a macvlan on `parent`.
pub fn has_parent(host: &Link, parent: &Link) -> bool {
    host.mac == host_mac(parent)
}

/// Removes Roost's macvlans from a pod, except those in `kept`. Returns whether any were removed. `inside` is a socket in the
/// pod's namespace.
pub fn remove_others(inside: &Netlink, kept: &[PodInterface<'_>]) -> Result<bool> {
    let is_ours = |link: &Link| link.kind == MACVLAN && link.mac.starts_with(&address_mac(Ipv4Addr::UNSPECIFIED)[..2]);
    let is_kept = |link: &Link| kept.iter().any(|interface| interface.lan.is_some() && interface.inside == link.name);
    let others = inside.links()?.into_iter().filter(|link| is_ours(link) && !is_kept(link));
    let requests: Vec<Request> = others.map(|link| remove_link_request(&link.name)).collect();
    let any = !requests.is_empty();
    inside.batch(requests).map(|()| any)
}

fn existing(netlink: &Netlink, name: &str) -> Result<Link> {
    netlink.link(name)?.ok_or_else(|| Error::kernel(format!("look for link {name}"), nix::errno::Errno::ENODEV))
}

/// Builds a request that adds a route without a gateway to `table`.
fn route(index: u32, to: Ipv4Net, table: u32) -> Request {
    let mut request = subnet_request(Change::Add, index, to.into());
    if let RouteNetlinkMessage::NewRoute(message) = &mut request.message {
        message.attributes.push(RouteAttribute::Table(table));
    }
    request
}
