//! Assignments: everything one server must be, with a generation. Cut from specs, plan and reports by the control plane.

mod backend;

pub use backend::Backend;

use crate::{
    network::{
        ipv6::Prefix,
        mesh::Mesh,
        segment::{BgpSpeaker, Segment},
        wireguard::PublicKey,
    },
    plan::{Lease, Wanted},
    primitives::{
        name::{InstanceId, Name},
        quantity::Span,
    },
    resource::NetworkType,
    spec::{HealthCheck, PodTemplate, Power, Protocol, Spread},
    volume::AssignedVolume,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

/// The full set for one server. An agent refuses an older generation, and different content under the same one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Assignment {
    /// Grows with every change; comparable only within one cluster and server.
    pub generation: u64,
    /// For whom.
    pub server: Name,
    /// Its place in the cluster's network.
    pub network: NetworkAssignment,
    /// Its part of further networks, as far as pods here are in them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub networks: BTreeMap<Name, Segment>,
    /// Every pod that shall exist here. Any other of ours is stopped and removed.
    pub pods: BTreeMap<InstanceId, PodAssignment>,
    /// This server was lost: what runs here and is not in `pods` was replaced meanwhile, and has no time to lose with its end.
    #[serde(default)]
    pub replaced: bool,
    /// Templates the pods refer to, by digest, so that a hundred instances carry one.
    pub templates: BTreeMap<String, Arc<PodTemplate>>,
    /// Volumes with a record that this server has a part in, or that its pods mount.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub volumes: BTreeMap<String, AssignedVolume>,
    /// What files of the pods are made of: `config/nginx`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub given: BTreeMap<String, ProjectedContent>,
    /// Ids of the keys that secrets are encrypted with. The agent fetches those it lacks and deletes all others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keyring: Vec<String>,
    /// Every share and pool of the cluster.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub shared: BTreeMap<Name, crate::volume::shared_storage::AssignedSource>,
    /// What the DNS server answers.
    pub names: Arc<NameTable>,
    /// Ports of this server that lead to pods.
    pub routes: Arc<Vec<Route>>,
}

/// The text of files, in one version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Given")]
pub struct ProjectedContent {
    /// Another text has another number.
    pub version: u64,
    /// The text.
    pub text: ProjectedText,
}

/// The text of files. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "GivenText")]
pub enum ProjectedText {
    /// As it is.
    Plain(Arc<str>),
    /// Encrypted. What comes out is in Base64.
    Sealed(Arc<str>),
}

/// One pod that shall exist.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PodAssignment {
    /// `web/3` or `c1`; what people see.
    pub display: String,
    /// Host name inside: `web-3` or `c1`.
    pub hostname: String,
    /// Which entry of `templates`.
    pub template: String,
    /// Its address: the one that leads to it.
    pub address: Ipv4Addr,
    /// Its links to further networks.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leases: Vec<Lease>,
    /// What to make of it.
    pub wanted: Wanted,
    /// For a lone container: on, off or frozen. `On` for a job's instance.
    pub power: Power,
    /// For a lone container: restarts asked for.
    pub restarts: u32,
    /// Time that its stop may take, when that is not the template's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grace: Option<Span>,
    /// Checks of what it offers to others, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub checks: BTreeMap<Name, HealthCheck>,
    /// Changed files do not restart it yet: other instances of its job have the turn.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_files: bool,
    /// For a draining instance: whether balancers, names, routes and discovery have stopped sending it requests. While this is false, the
    /// agent stops the instance only at its drain timeout. An older manager leaves it out, and the agent then waits for a fixed time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withdrawn: Option<bool>,
}

/// A server's place in the cluster's network.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkAssignment {
    /// Own number.
    pub number: u16,
    /// Own address on the underlay.
    pub underlay: IpAddr,
    /// Own containers.
    pub subnet: ipnet::Ipv4Net,
    /// All containers of the cluster.
    pub range: ipnet::Ipv4Net,
    /// Their IPv6 subnet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ipv6: Option<Prefix>,
    /// VXLAN network identifier.
    pub vni: u32,
    /// How servers are connected.
    #[serde(default, rename = "type")]
    pub kind: NetworkType,
    /// Names end in this.
    pub domain: String,
    /// Every other server.
    pub peers: Vec<Peer>,
    /// Key rotations, and servers behind NAT.
    #[serde(default)]
    pub mesh: Mesh,
    /// The BGP sessions of the first network, when it has the type `bgp`.
    #[serde(default)]
    pub speaker: Option<BgpSpeaker>,
}

/// Another server.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct Peer {
    /// Its name.
    pub name: Name,
    /// Its number.
    pub number: u16,
    /// Its address on the underlay.
    pub underlay: IpAddr,
    /// Its containers.
    pub subnet: ipnet::Ipv4Net,
    /// What its encrypted link is known by.
    #[serde(default)]
    #[schemars(with = "Option<String>")]
    pub key: Option<PublicKey>,
}

/// What DNS answers, relative to the cluster's domain: `web` → six addresses, `web-3.web` → one, `c1` → one.
///
/// Only instances that serve are in it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NameTable {
    /// Addresses by relative lower-case name, without the domain.
    pub names: BTreeMap<String, Vec<Ipv4Addr>>,
    /// Addresses of servers by lower-case host name, whole, without the final dot.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub hosts: BTreeMap<String, Vec<Ipv4Addr>>,
    /// Who answers for other domains, each without dots at its ends: the endpoints for `consul`. None of them there: nobody does.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub domains: BTreeMap<String, Vec<Ipv4Addr>>,
    /// Further networks: who asks from one is answered with addresses in it, if there are any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub networks: Vec<ipnet::Ipv4Net>,
    /// Those of them that are physical LANs: other DNS servers know the hosts there that are no containers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lans: Vec<ipnet::Ipv4Net>,
    /// IPv6 subnets of networks, by their IPv4 subnets.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub ipv6: BTreeMap<ipnet::Ipv4Net, Prefix>,
    /// The server of each address in a further network. An agent without a manager needs it to drop the addresses of a dead server.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub lease_servers: BTreeMap<Ipv4Addr, Name>,
    /// Addresses to leave out of the answers for `domains`. An agent without a manager sets them, and they are never sent or stored.
    #[serde(skip)]
    pub withheld: BTreeSet<Ipv4Addr>,
}

/// A port of the server and the pods behind it. Connections are spread over the targets.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct Route {
    /// Port on the server.
    pub port: u16,
    /// Number of consecutive ports, which begin at `port` and at the port of each target. Default: 1.
    #[serde(default = "crate::spec::one_port", skip_serializing_if = "crate::spec::is_one_port")]
    pub count: u16,
    /// Ports of a range that the server itself uses. The agent sets them, and they are never sent or stored.
    #[serde(skip)]
    pub except: Vec<u16>,
    /// TCP or UDP.
    pub protocol: Protocol,
    /// Address of the server that it is published on; all when absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<Ipv4Addr>,
    /// A virtual address that the port is at, instead of the server's own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vip: Option<Ipv4Addr>,
    /// How connections are spread over the targets.
    #[serde(default)]
    pub spread: Spread,
    /// Pods that serve, in order of slot, with their weights. Empty: the port is known, and refused.
    #[schemars(with = "Vec<String>")]
    pub targets: Vec<Backend>,
}

impl Route {
    /// The ports on the server or at the virtual address.
    pub const fn ports(&self) -> crate::spec::PortRange {
        crate::spec::PortRange::new(self.port, self.count, self.protocol)
    }
}
