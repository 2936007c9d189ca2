//! Specs: what a person asked for. Written by the API only.

mod container;
mod follow;
mod health_check;
mod namespaces;
mod offers;
mod ports;
mod service_tags;
mod start_order;
pub mod system;
mod template;
pub mod validate;
mod vip;

pub use container::disk_io::{DeviceIoLimits, DiskIoLimits};
pub use container::logging::Logging;
pub use container::privileges::{ALL_CAPABILITIES, CAPABILITIES, Device, DeviceRule, Privileges, capability_mask, is_cdi_name};
pub use container::projected_files::{OnChange, ProjectedFile, Source, validate as validate_files};
pub use container::resource_limits::{DEFAULT_PIDS, Limits, Swap};
pub use container::tuning::{HostSharing, Tuning, ULIMITS, Ulimit, UlimitArg};
pub use follow::Follow;
pub use health_check::{CheckTiming, HealthCheck, HttpOptions, Probe, Probes};
pub use namespaces::{Attachment, DnsOptions, HostEntry, HostNamespaces, NetworkMode};
pub use offers::{Offer, OfferChange, Offers};
pub use ports::{FIRST_EPHEMERAL_PORT, PortRange, normalize_ports, validate_ports};
pub(crate) use ports::{is_one_port, one_port};
pub use service_tags::{invalid_tags, oversized_tags};
pub use start_order::{Condition, StartDependency};
pub use template::{
    ContainerTemplate, CopiedVolume, Foreground, ImageRef, Mount, PodTemplate, Restart, default_drain, default_grace,
    default_healthy,
};
pub use vip::{Spread, Vip, VipPort};

use crate::{
    network::{bgp::Bgp, network_type::NetworkType},
    primitives::{
        name::Name,
        quantity::{Span, Timestamp},
    },
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, net::Ipv4Addr, sync::Arc};

/// Nothing was said: left out of what is stored, so that older templates keep their digests.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Application (OCI) or system (LXC) container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, Default, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ContainerKind {
    /// One program in an OCI container.
    #[default]
    App,
    /// A whole system with its own init, in LXC.
    System,
}

/// Transport protocol of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Default, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Protocol {
    /// TCP.
    #[default]
    Tcp,
    /// UDP.
    Udp,
}

impl Protocol {
    /// `tcp` or `udp`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Tcp => "tcp",
            Self::Udp => "udp",
        }
    }
    /// A port as people write it: `80`, `53/udp`.
    pub fn format_port(self, port: u16) -> String {
        match self {
            Self::Tcp => port.to_string(),
            Self::Udp => format!("{port}/udp"),
        }
    }
}
/// A port of a server that leads to a port of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
pub struct PublishedPort {
    /// Port on the server. 0, when it is asked for: any that is free, the one in the pod if possible.
    pub host: u16,
    /// Port in the pod.
    pub container: u16,
    /// Number of consecutive ports, which begin at `host` on the server and at `container` in the pod. Default: 1.
    #[serde(default = "one_port", skip_serializing_if = "is_one_port")]
    pub count: u16,
    /// TCP or UDP.
    #[serde(default)]
    pub protocol: Protocol,
    /// Only what is sent to this address of the server is led there: 127.0.0.1 for the server itself. Default: all its addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<Ipv4Addr>,
}

impl PublishedPort {
    /// The address it is published on, as docker writes it.
    pub fn listen_address(&self) -> Ipv4Addr {
        self.address.unwrap_or(Ipv4Addr::UNSPECIFIED)
    }
}

/// A container of a user: a pod of one that keeps its name, place, address and files until it is removed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ContainerSpec {
    /// Unique among containers and jobs.
    pub name: Name,
    /// What runs.
    pub template: Arc<PodTemplate>,
    /// Asked-for place; the planner chooses when absent.
    #[serde(default)]
    pub server: Option<Name>,
    /// Asked-for address; the planner chooses when absent.
    #[serde(default)]
    pub address: Option<Ipv4Addr>,
    /// Containers and jobs it does not share a server with.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub avoid: Vec<Name>,
    /// Host names that lead to its server, for what it publishes there: `blog.example.org`. In no domain of the cluster's.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<String>,
    /// What it offers to others.
    #[serde(default, skip_serializing_if = "is_default")]
    pub offers: Offers,
    /// Wanted state.
    pub power: Power,
    /// Counts the restarts asked for; the agent restarts when it last started under a smaller one.
    #[serde(default)]
    pub restarts: u32,
    /// Time that the last stop asked for may take, when it was said; else the template's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grace: Option<Span>,
    /// Removed as soon as its program ends (`run --rm`).
    #[serde(default)]
    pub remove_on_exit: bool,
    /// When it was made.
    pub created: Timestamp,
}

/// What state a user wants a container in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Power {
    /// Running.
    On,
    /// All its processes held still.
    Frozen,
    /// Stopped, files kept.
    Off,
}

/// Asks for N instances of a pod template.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobSpec {
    /// Unique among containers and jobs.
    pub name: Name,
    /// How many instances; slots are numbered from 1.
    pub count: u32,
    /// What each instance is. Replaced by an upgrade.
    pub template: Arc<PodTemplate>,
    /// Counts the templates this job has had, from 1.
    pub revision: u32,
    /// Earlier templates, newest last, at most [`JobSpec::HISTORY_MAX`]; what `rollback` goes back to.
    #[serde(default)]
    pub history: Vec<JobRevision>,
    /// Where instances may and should go.
    #[serde(default)]
    pub placement: PlacementRules,
    /// How an upgrade proceeds.
    #[serde(default)]
    pub update: UpdateRules,
    /// It is upgraded when its image's tag changes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub follow: Option<Follow>,
    /// Slots whose earlier volumes were given up, and when: they may begin with empty ones on another server.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub emptied: Vec<EmptiedSlot>,
    /// One address for all instances.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vip: Option<Vip>,
    /// What each instance offers to others.
    #[serde(default, skip_serializing_if = "is_default")]
    pub offers: Offers,
    /// When it was made.
    pub created: Timestamp,
}

impl JobSpec {
    /// Earlier templates that are kept.
    pub const HISTORY_MAX: usize = 10;
    /// Most instances of one job.
    pub const COUNT_MAX: u32 = 100_000;
    /// Longest name: DNS has a label for each instance, `web-100000`.
    pub const NAME_MAX: usize = crate::primitives::name::NAME_MAX - "-100000".len();
}

/// Volumes of a slot that were given up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Emptied")]
pub struct EmptiedSlot {
    /// From 1.
    pub slot: u32,
    /// What was there before does not count any more.
    pub at: Timestamp,
}

/// A template that a job had.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobRevision {
    /// Its number.
    pub revision: u32,
    /// What it was.
    pub template: Arc<PodTemplate>,
    /// When it was replaced.
    pub until: Timestamp,
    /// Its upgrade was taken back, so that nobody goes back to it without naming it.
    #[serde(default)]
    pub failed: bool,
}

/// Where instances may and should go.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlacementRules {
    /// How to choose among servers that fit.
    #[serde(default)]
    pub strategy: Strategy,
    /// Jobs with the same group share one server.
    #[serde(default)]
    pub group: Option<Name>,
    /// At most so many instances on one server.
    #[serde(default)]
    pub per_server: Option<u32>,
    /// Server labels that must have this value.
    #[serde(default)]
    pub require: BTreeMap<String, String>,
    /// Jobs and containers none of whose instances may share a server with this one.
    #[serde(default)]
    pub avoid: Vec<Name>,
    /// Only these servers, when not empty.
    #[serde(default)]
    pub servers: Vec<Name>,
}

/// How to choose among servers that fit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Strategy {
    /// The server with the largest free share of memory and processor, in steps of a twentieth, then the fewest instances. What reserves
    /// neither goes where `spread` would put it.
    #[default]
    Resource,
    /// The fewest instances of this job, then as `resource`.
    Spread,
    /// The fullest server that still fits, so that as few as possible are used.
    Binpack,
}

/// How an upgrade proceeds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpdateRules {
    /// Wait between two batches.
    #[serde(default)]
    pub interval: Span,
    /// Instances replaced at a time; a quarter of the job, at least one, when absent.
    #[serde(default)]
    pub parallel: Option<u32>,
    /// How long new instances must stay healthy: the first batch before the next begins, and all of them before the upgrade is
    /// done. When absent, [`UpdateRules::monitor_of`] says how long.
    #[serde(default)]
    pub monitor: Option<Span>,
}

impl UpdateRules {
    /// Shortest monitor time when nothing is said: most of what breaks after a good start breaks within it.
    pub const DEFAULT_MONITOR_TIME: Span = Span::seconds(10);

    /// How many of so many instances are replaced at a time.
    pub fn batch_size(&self, count: u32) -> u32 {
        self.parallel.unwrap_or(count / 4).max(1)
    }

    /// How long new instances of a template are watched: as asked for, else [`Self::MONITOR`], or as long as its slowest check needs to
    /// find out that it fails.
    pub fn monitor_time(&self, template: &PodTemplate) -> Span {
        let slowest =
            template.containers.iter().flat_map(ContainerTemplate::checks).map(HealthCheck::failure_detection_time).max();
        self.monitor.unwrap_or_else(|| Self::DEFAULT_MONITOR_TIME.max(slowest.unwrap_or_default()))
    }
}

/// The cluster as a whole. One per store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSpec {
    /// Name shown to people.
    pub name: Name,
    /// Names of containers end in this, without the dot: `internal`.
    pub domain: String,
    /// Every server's container subnet is cut out of this.
    pub range: ipnet::Ipv4Net,
    /// The IPv6 subnet of its own network.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ipv6: Option<crate::network::ipv6::Prefix>,
    /// Prefix length of a server's subnet.
    pub server_prefix: u8,
    /// VXLAN network identifier (RFC 7348).
    pub vni: u32,
    /// How its own network connects the servers: `vxlan`, `routed`, `bgp` or `wireguard`.
    #[serde(default)]
    pub network: NetworkType,
    /// For the type `bgp`: its AS, routers and reflectors.
    #[serde(default)]
    pub bgp: Option<Bgp>,
    /// The age at which WireGuard keys are rotated; [`crate::mesh::KEY_AGE`] when absent.
    #[serde(default)]
    pub key_age: Option<Span>,
    /// When it was made.
    pub created: Timestamp,
}

/// Fewer distinct ports, images and names would be a limit of somebody's hardware; these are ours.
pub mod limits {
    /// Containers in one pod.
    pub const CONTAINERS_PER_POD: usize = 16;
    /// Ports or port ranges that one pod publishes.
    pub const PORTS_PER_POD: usize = 64;
    /// Characters of one environment value.
    pub const ENV_VALUE: usize = 128 * 1024;
    /// Environment entries of one container.
    pub const ENV_ENTRIES: usize = 1024;
    /// Bytes of an API request's JSON body.
    pub const REQUEST_BODY: usize = 4 * 1024 * 1024;
}
