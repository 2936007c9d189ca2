//! What a server needs to know to enforce policies. The manager has resolved all labels and names to addresses and numbers.

use crate::{InstanceId, Name, project::ProjectId, spec::Protocol};
use imbl::OrdMap;
use ipnet::IpNet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddrV4},
    sync::Arc,
};

/// The entry in `ServerFacts::features` of a server that enforces policies.
pub const FEATURE: &str = "policies";

/// The rules of one direction, each under its position in the policy.
pub type Permits = BTreeMap<String, Permit>;

/// The isolation group of each address in the default network that has one, by project.
pub type Groups = BTreeMap<ProjectId, OrdMap<Ipv4Addr, String>>;

/// The pods of one server that policies select or that have an isolation group, and what limits them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PolicyFilter {
    /// The selected pods.
    pub pods: BTreeMap<InstanceId, SelectedPod>,
    /// Their policies, by stored name.
    pub policies: BTreeMap<Name, Arc<ResolvedPolicy>>,
    /// The addresses of the pods that have an isolation group, unless it is the only one of its project.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub grouped: BTreeMap<InstanceId, Ipv4Addr>,
    /// The groups in the projects of those pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(with = "BTreeMap<String, BTreeMap<Ipv4Addr, String>>")]
    pub groups: Groups,
}

impl PolicyFilter {
    pub fn is_empty(&self) -> bool {
        self.pods.is_empty() && self.grouped.is_empty()
    }

    /// Returns the project and the isolation group of one of the server's pods.
    pub fn group_of(&self, id: InstanceId) -> Option<(ProjectId, &str)> {
        let address = self.grouped.get(&id)?;
        self.groups.iter().find_map(|(project, own)| Some((*project, own.get(address)?.as_str())))
    }
}

/// A pod that at least one policy selects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SelectedPod {
    /// The pod's addresses in all networks.
    pub addresses: BTreeSet<Ipv4Addr>,
    /// The policies that select the pod.
    pub policies: BTreeSet<Name>,
}

/// A policy without labels and names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ResolvedPolicy {
    /// The allowed incoming connections, if the policy limits them.
    pub ingress: Option<Permits>,
    /// The allowed outgoing connections, if the policy limits them.
    pub egress: Option<Permits>,
}

/// Allows the connections whose other end is in `instances` or `ranges`, and whose destination is in `ports`, `tcp` or `udp`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "PolicyPermit")]
pub struct Permit {
    /// The addresses of instances. Each also stands for its IPv6 counterpart.
    pub instances: BTreeSet<Ipv4Addr>,
    /// Address ranges.
    pub ranges: Vec<PolicyRange>,
    /// The numbered ports. Without a list, all ports and protocols are allowed.
    pub ports: Option<Vec<PermittedPorts>>,
    /// The destinations of named TCP ports.
    pub tcp: BTreeSet<SocketAddrV4>,
    /// The destinations of named UDP ports.
    pub udp: BTreeSet<SocketAddrV4>,
}

/// An address range with exceptions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PolicyRange {
    /// An IPv4 or IPv6 range.
    pub range: IpNet,
    /// The parts of the range that are left out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub except: Vec<IpNet>,
}

/// A range of destination ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PermittedPorts {
    /// TCP or UDP.
    pub protocol: Protocol,
    /// The first port.
    pub first: u16,
    /// The last port.
    pub last: u16,
}
