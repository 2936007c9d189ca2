//! The server's firewall and NAT rules as a value, and its rendering as an nftables transaction. This module does no I/O.
//!
//! Rules use nft's text syntax instead of its JSON. That keeps the golden files readable, and the JSON bindings have no type for
//! the `dnat` to an address-and-port map that load balancing needs.
//!
//! *The host's firewall is respected*: all rules are in Roost's own tables, and no other table is changed. A base chain can drop
//! what another table accepts, but cannot accept what another table drops. See [`crate::firewall::conflicts`].

mod allowed_sources;
mod base_chains;
mod between_networks;
mod bridge;
mod encrypted_tunnel;
mod exclusive;
mod ipv6;
pub mod lan;
mod link_local;
mod load_balancing;
mod port_ranges;
mod protected_ports;
mod relay;
mod segments;
mod udp_flows;
mod zones;

pub use bridge::CLEAR as CLEAR_BRIDGE;

use crate::identifiers::mark;
use ipnet::Ipv4Net;
use load_balancing::spread;
use model::{
    assignment::{Backend, Route},
    network::dataplane::{CrossNetworkRule, Dataplane, TUNNEL},
    network::network_type::NetworkType,
    spec::{Protocol, Spread},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    net::{IpAddr, Ipv4Addr},
};

/// The forwarding target of each published port.
type Routes = BTreeMap<Published, PortForward>;

/// A published port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Published {
    protocol: Proto,
    port: u16,
    /// The virtual address at which the port is published, or `None` for the server's own addresses.
    vip: Option<Ipv4Addr>,
}

impl Published {
    /// Returns the names of the map of ports with backends and of the set of refused ports. Virtual addresses and the server's
    /// own addresses each have such a pair.
    const fn map_and_set(self) -> [&'static str; 2] {
        if self.vip.is_some() { ["vips", "vacant"] } else { ["routes", "refused"] }
    }

    /// Returns the port's key in the nftables map of forwarded ports or the set of refused ones.
    fn key(self) -> String {
        let own = format!("{} . {}", self.protocol.text(), self.port);
        self.vip.map_or(own.clone(), |vip| format!("{vip} . {own}"))
    }

    /// Returns the name of the chain that forwards this port.
    fn chain(self) -> String {
        let own = format!("{}-{}", self.protocol.text(), self.port);
        self.vip.map_or(own.clone(), |vip| format!("vip-{vip}-{own}"))
    }
}

/// The backends of a published port, and how connections are spread over them.
#[derive(Clone, Debug, PartialEq, Eq)]
struct PortForward {
    /// Restricts the port to this address of the server.
    address: Option<Ipv4Addr>,
    spread: Spread,
    targets: Vec<Backend>,
}

/// All inputs from which the nftables tables are rendered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ruleset {
    fixed: TableConfig,
    /// The underlay addresses of the other servers.
    peers: BTreeSet<Ipv4Addr>,
    peers6: BTreeSet<IpAddr>,
    /// The underlay address and container subnet of each other server.
    homes: BTreeSet<(Ipv4Addr, Ipv4Net)>,
    /// The connection mark for each server through which a client's connection can enter the cluster, by the MAC address of that
    /// server's tunnel.
    entries: BTreeMap<[u8; 6], u32>,
    routes: Routes,
    /// Published port ranges.
    ranges: Vec<Route>,
    /// The routes that only one pod at a time may serve.
    exclusive: Vec<Route>,
    /// The cluster-wide address range and this server's subnet of each additional network.
    segments: BTreeSet<(Ipv4Net, Ipv4Net)>,
    special: segments::SpecialRanges,
    /// The rules that allow or deny connections between networks.
    crossings: BTreeSet<CrossNetworkRule>,
    /// IPv6 subnets of networks, by their IPv4 ranges.
    ipv6: BTreeMap<Ipv4Net, model::network::ipv6::Prefix>,
    fences: allowed_sources::Fences,
    /// The ports on which the IPv6 relay may listen.
    relayed: BTreeSet<(u16, Protocol)>,
}

/// The settings that determine the table's chains. They rarely change, and a change replaces the whole table.
#[derive(Clone, Debug, PartialEq, Eq)]
struct TableConfig {
    bridge: String,
    tunnel: String,
    tunnel_port: u16,
    gateway: Ipv4Addr,
    subnet: Ipv4Net,
    range: Ipv4Net,
    control_ports: Vec<u16>,
    /// Whether the table needs the chains for additional networks, because the server has such networks or uses IPv6.
    further: bool,
    /// Whether traffic from remote containers arrives on the server's own interfaces, and not only through the tunnel.
    routed: bool,
    /// Whether the default network is announced to external routers.
    open: bool,
    /// Whether any local network has IPv6.
    ipv6: bool,
    /// Whether any local network is on a physical LAN.
    lan: bool,
    /// Whether published ports are open over IPv6.
    public_ipv6: bool,
    /// Present if the default network's tunnel runs over WireGuard, or is being switched to or from it.
    encrypted: Option<encrypted_tunnel::EncryptedTunnel>,
    block_link_local: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Proto {
    Tcp,
    Udp,
}

impl Proto {
    const fn text(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
        }
    }
}

impl Ruleset {
    /// Derives a server's rules from its desired network state. `control_ports` are the TCP ports that are closed to pods.
    pub fn new(dataplane: &Dataplane, control_ports: &[u16]) -> Self {
        let overlay = dataplane.overlay.as_ref();
        let remotes = overlay.map(|overlay| &overlay.remotes[..]).unwrap_or_default();
        let fixed = TableConfig {
            bridge: dataplane.bridge.name.clone(),
            tunnel: overlay.map_or_else(|| TUNNEL.to_owned(), |overlay| overlay.name.clone()),
            tunnel_port: overlay.map_or(model::network::dataplane::VXLAN_PORT, |overlay| overlay.port),
            gateway: dataplane.bridge.address,
            subnet: dataplane.bridge.subnet.trunc(),
            range: dataplane.range.trunc(),
            control_ports: control_ports.to_vec(),
            further: !dataplane.segments.is_empty() || dataplane.ipv6.is_some(),
            routed: overlay.is_some_and(|overlay| overlay.accepts(NetworkType::Routed) || overlay.accepts(NetworkType::Bgp)),
            open: dataplane.speaker.as_ref().is_some_and(|speaker| !speaker.routers.is_empty()),
            ipv6: dataplane.prefixes().next().is_some(),
            lan: dataplane.segments.iter().any(|segment| segment.lan().is_some()),
            public_ipv6: dataplane.public_ipv6.is_some(),
            encrypted: encrypted_tunnel::EncryptedTunnel::new(dataplane),
            block_link_local: dataplane.block_link_local,
        };
        let v4 = |address: IpAddr| match address {
            IpAddr::V4(address) => Some(address),
            IpAddr::V6(_) => None,
        };
        Self {
            fixed,
            peers: remotes.iter().filter_map(|remote| v4(remote.underlay)).collect(),
            peers6: remotes.iter().map(|remote| remote.underlay).filter(IpAddr::is_ipv6).collect(),
            homes: remotes.iter().filter_map(|remote| Some((v4(remote.underlay)?, remote.subnet.trunc()))).collect(),
            entries: remotes.iter().map(|remote| (remote.mac, mark(remote.number))).collect(),
            routes: dataplane
                .routes
                .iter()
                .filter(|route| route.count == 1)
                .map(|route| {
                    let protocol = if route.protocol == Protocol::Udp { Proto::Udp } else { Proto::Tcp };
                    let forward =
                        PortForward { address: route.single_address(), spread: route.spread, targets: route.targets.clone() };
                    (Published { protocol, port: route.port, vip: route.vip }, forward)
                })
                .collect(),
            ranges: dataplane.routes.iter().filter(|route| route.count > 1).cloned().collect(),
            exclusive: dataplane.routes.iter().filter(|route| route.exclusive).cloned().collect(),
            segments: dataplane
                .segments
                .iter()
                .filter(|segment| segment.lan().is_none())
                .map(|segment| (segment.range.trunc(), segments::with_gateway(segment.subnet, segment.bridge().address)))
                .collect(),
            special: segments::SpecialRanges::new(&dataplane.segments),
            ipv6: dataplane.prefixes().collect(),
            fences: dataplane.fences.clone(),
            relayed: dataplane.ipv6_routes().flat_map(Route::open_ports).collect(),
            crossings: dataplane.segments.iter().flat_map(|segment| segment.crossings.iter().copied()).collect(),
        }
    }
}

impl Ruleset {
    /// Renders the transaction that replaces the whole nftables table `bridge roost`. That is needed only when the
    /// [`TableConfig`] changes.
    pub fn render_bridge(&self) -> String {
        let further = if self.fixed.further { segments::BRIDGE } else { "" };
        let own = bridge::render(self.fixed.subnet, self.fixed.gateway);
        let ipv6 = if self.fixed.ipv6 { ipv6::BRIDGE } else { "" };
        format!("{own}{further}{ipv6}{}", self.bridge_changes(None))
    }

    /// Renders the incremental changes to the table `bridge roost` since the rule set `former`, for an unchanged [`TableConfig`].
    pub fn bridge_changes(&self, former: Option<&Self>) -> String {
        let none = BTreeSet::new();
        segments::pairs(former.map_or(&none, |former| &former.segments), &self.segments)
            + &ipv6::pairs(former, self)
            + &allowed_sources::changes(former, self)
    }

    /// Returns the addresses of the backends of all TCP routes.
    pub(crate) fn tcp_backends(&self) -> BTreeSet<Ipv4Addr> {
        let singles = self.routes.iter().filter(|(published, _)| published.protocol == Proto::Tcp).map(|(_, own)| &own.targets);
        let ranges = self.ranges.iter().filter(|range| range.protocol == Protocol::Tcp).map(|range| &range.targets);
        singles.chain(ranges).flatten().map(|target| *target.address.ip()).collect()
    }

    /// Whether the two rule sets differ in their [`TableConfig`], so that the tables must be replaced as a whole.
    pub fn needs_rebuild(&self, other: &Self) -> bool {
        self.fixed != other.fixed
    }
}

/// Renders the transaction that replaces the whole table. Connections survive, because their state is in conntrack and not in the
/// rules.
pub fn render_whole(rules: &Ruleset) -> String {
    let mut out = String::from("add table inet roost\ndelete table inet roost\n");
    out += &render_table(&rules.fixed);
    out += &rules.fixed.relay_chains();
    for (set, elements) in elements(rules) {
        change_set(&mut out, set, &BTreeSet::new(), &elements);
    }
    for (published, forward) in &rules.routes {
        change_route(&mut out, *published, None, Some(forward));
    }
    out + &port_ranges::changes(&[], &rules.ranges)
}

/// Renders the transaction that turns `old` into `new`, with only the changed parts. Returns `None` if they are equal.
pub fn render_changes(old: &Ruleset, new: &Ruleset) -> Option<String> {
    if old == new {
        return None;
    }
    if old.fixed != new.fixed {
        return Some(render_whole(new));
    }
    let mut out = String::new();
    for ((set, before), (_, after)) in elements(old).iter().zip(&elements(new)) {
        change_set(&mut out, set, before, after);
    }
    let all: BTreeSet<_> = old.routes.keys().chain(new.routes.keys()).collect();
    for published in all {
        change_route(&mut out, *published, old.routes.get(published), new.routes.get(published));
    }
    Some(out + &port_ranges::changes(&old.ranges, &new.ranges))
}

/// Returns the name and elements of each set that depends on the other servers and the networks.
fn elements(rules: &Ruleset) -> Vec<(&'static str, BTreeSet<String>)> {
    let text = |mac: &[u8; 6]| mac.map(|byte| format!("{byte:02x}")).join(":");
    let own = [
        ("peers", rules.peers.iter().map(Ipv4Addr::to_string).collect()),
        ("homes", rules.homes.iter().map(|(underlay, subnet)| format!("{underlay} . {subnet}")).collect()),
        ("entries", rules.entries.iter().map(|(mac, mark)| format!("{} : {mark:#x}", text(mac))).collect()),
        ("crossed", between_networks::connected_pairs(&rules.crossings)),
        ("outside", outside_backends(rules)),
        ("exclusive", rules.exclusive.iter().filter_map(|route| route.vip).map(|vip| vip.to_string()).collect()),
    ];
    let further = if rules.fixed.further {
        [segments::elements(rules), between_networks::elements(&rules.crossings), ipv6::elements(rules)].concat()
    } else {
        Vec::new()
    };
    own.into_iter().chain(further).chain(relay::elements(rules)).collect()
}

/// Returns the backends of virtual addresses that are in none of the cluster's networks.
fn outside_backends(rules: &Ruleset) -> BTreeSet<String> {
    let is_inside = |address| rules.fixed.range.contains(address) || rules.segments.iter().any(|(all, _)| all.contains(address));
    let mut elements = BTreeSet::new();
    for (published, forward) in rules.routes.iter().filter(|(published, _)| published.vip.is_some()) {
        let outside = forward.targets.iter().filter(|one| !is_inside(one.address.ip()));
        elements
            .extend(outside.map(|one| format!("{} . {} . {}", one.address.ip(), published.protocol.text(), one.address.port())));
    }
    elements
}

fn change_set(out: &mut String, set: &str, old: &BTreeSet<String>, new: &BTreeSet<String>) {
    for (verb, from, but) in [("delete", old, new), ("add", new, old)] {
        let elements: Vec<_> = from.difference(but).map(String::as_str).collect();
        if !elements.is_empty() {
            let _ = writeln!(out, "{verb} element inet roost {set} {{ {} }}", elements.join(", "));
        }
    }
}

/// Appends the commands that change one published port. A port is either absent, refused because it has no backends, or mapped to
/// its own chain.
fn change_route(out: &mut String, published: Published, old: Option<&PortForward>, new: Option<&PortForward>) {
    if old == new {
        return;
    }
    let (protocol, key, chain) = (published.protocol.text(), published.key(), published.chain());
    let [routes, vacant] = published.map_and_set();
    let (refused, served) = (
        |forward: Option<&PortForward>| forward.is_some_and(|forward| forward.targets.is_empty()),
        |forward: Option<&PortForward>| forward.is_some_and(|forward| !forward.targets.is_empty()),
    );
    let mut line = |text: String| out.push_str(&(text + "\n"));
    if refused(old) {
        line(format!("delete element inet roost {vacant} {{ {key} }}"));
    }
    if served(old) && !served(new) {
        line(format!("delete element inet roost {routes} {{ {key} }}"));
    }
    if served(old) {
        line(format!("flush chain inet roost {chain}"));
    } else if served(new) {
        line(format!("add chain inet roost {chain}"));
    }
    if let Some(PortForward { address, spread: how, targets }) = new.filter(|forward| !forward.targets.is_empty()) {
        let address = address.map(|address| format!("ip daddr {address} ")).unwrap_or_default();
        let mut lead = |to: String| line(format!("add rule inet roost {chain} {address}meta l4proto {protocol} {to}"));
        lead(spread(targets, *how));
        // While the kernel swaps rules, a new connection may match the old rule and find its backend map already empty, so that
        // the server refuses it. A second rule with one literal backend address catches such connections.
        if let [first, _, ..] = &targets[..] {
            lead(spread(std::slice::from_ref(first), *how));
        }
        if !served(old) {
            line(format!("add element inet roost {routes} {{ {key} : goto {chain} }}"));
        }
    } else if served(old) {
        line(format!("delete chain inet roost {chain}"));
    }
    if refused(new) {
        line(format!("add element inet roost {vacant} {{ {key} }}"));
    }
}

/// Renders the table with its chains, but without set elements or published ports.
fn render_table(fixed: &TableConfig) -> String {
    let further = if fixed.further { fixed.segments() } else { String::new() };
    let chains = [
        fixed.ingress_chains(),
        fixed.dnat_chains(),
        fixed.egress_chains(),
        fixed.admission(),
        fixed.encrypted_tunnel_chains(),
        fixed.link_local_chains(),
        fixed.ipv6(),
        fixed.lan(),
        further,
    ]
    .concat();
    format!(
        "table inet roost {{
  map routes {{ type inet_proto . inet_service : verdict; }}
  set refused {{ type inet_proto . inet_service; }}
  map vips {{ type ipv4_addr . inet_proto . inet_service : verdict; }}
  set vacant {{ type ipv4_addr . inet_proto . inet_service; }}
  set peers {{ type ipv4_addr; }}
  set homes {{ type ipv4_addr . ipv4_addr; flags interval; }}
  map entries {{ type ether_addr : mark; }}
  set crossed {{ type ipv4_addr . ipv4_addr; flags interval; }}
  set outside {{ type ipv4_addr . inet_proto . inet_service; }}
  set exclusive {{ type ipv4_addr; }}
  chain ranges {{ }}
  chain vacant-ranges {{ }}
{chains}}}
"
    )
}

#[cfg(test)]
mod tests;
