//! Virtual addresses of jobs. A job's virtual address is stable, and every server routes it to the ready instances.

use crate::{Error, Name, Result};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, net::Ipv4Addr, num::NonZeroU16};

use super::Protocol;

/// The largest weight: enough to write shares as percentages.
const WEIGHT_MAX: u16 = 100;

/// A job's virtual address. The kernel on the client's server picks an instance, so no proxy is involved.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Vip {
    /// The address. It is in the first subnet or the last eighth of the cluster's range, on no server. If a request omits
    /// the address, the next free one is allocated.
    #[serde(default)]
    pub address: Option<Ipv4Addr>,
    /// The ports that the address serves. If a request has none, the job's published ports are used.
    #[serde(default)]
    pub ports: Vec<VipPort>,
    /// How connections are spread.
    #[serde(default)]
    pub spread: Spread,
    /// The weight of the job's instances on each listed server, from 1 to 100. Instances on unlisted servers have the weight 1.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub weights: BTreeMap<Name, u16>,
}

/// A port of a virtual address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VipPort {
    /// The port at the virtual address.
    pub port: u16,
    /// The port in the containers.
    pub target: u16,
    /// Number of consecutive ports, which begin at `port` and at `target`. Default: 1.
    #[serde(default = "super::one_port", skip_serializing_if = "super::is_one_port")]
    pub count: u16,
    /// TCP or UDP.
    #[serde(default)]
    pub protocol: Protocol,
}

/// How connections are spread over instances.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Spread {
    /// Round robin.
    #[default]
    Turns,
    /// Connections from one client go to the same instance, as long as the set of instances is unchanged.
    Source,
}

impl Vip {
    /// The weight of an instance on this server.
    pub fn weight(&self, server: &Name) -> NonZeroU16 {
        self.weights.get(server).copied().and_then(NonZeroU16::new).unwrap_or(NonZeroU16::MIN)
    }

    /// Returns an error if a port or weight is invalid.
    pub fn check(&self) -> Result<()> {
        if let Some((server, weight)) = self.weights.iter().find(|(_, weight)| !(1..=WEIGHT_MAX).contains(*weight)) {
            return Err(Error::usage(format!("weight {weight} of server {server} is out of range: use 1 to {WEIGHT_MAX}")));
        }
        let range = |port: &VipPort| super::PortRange::new(port.port, port.count, port.protocol);
        let repeated =
            |(at, port): (usize, &VipPort)| self.ports[..at].iter().find_map(|other| range(other).overlap(range(port)));
        let twice = self.ports.iter().enumerate().find_map(repeated);
        let is_valid = |port: &VipPort| {
            port.port > 0 && port.target > 0 && port.count > 0 && port.port.max(port.target).checked_add(port.count - 1).is_some()
        };
        match twice {
            _ if self.ports.is_empty() => {
                Err(Error::usage("a virtual address needs a port").hint("say which: --vip-port 80:8080"))
            }
            _ if !self.ports.iter().all(is_valid) => Err(Error::usage("ports of a virtual address are numbers from 1 to 65535")),
            Some(ports) => Err(Error::usage(format!("{} of the virtual address is named twice", ports.describe()))),
            None => Ok(()),
        }
    }
}
