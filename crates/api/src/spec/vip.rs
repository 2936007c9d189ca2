//! Virtual addresses of jobs: one address that stays, and that every server leads to the instances which serve.

use crate::{Error, Name, Result};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, net::Ipv4Addr, num::NonZeroU16};

use super::Protocol;

/// The largest weight: enough to write shares as percentages.
const WEIGHT_MAX: u16 = 100;

/// A job's virtual address. The kernel of whoever connects to it picks an instance, so there is no program in between.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Vip {
    /// In the first subnet of the cluster's range, which no server has. When it is asked for: the next free one when absent.
    #[serde(default)]
    pub address: Option<Ipv4Addr>,
    /// Ports that it answers at. When it is asked for: those that the job publishes when there are none.
    #[serde(default)]
    pub ports: Vec<VipPort>,
    /// How connections are spread.
    #[serde(default)]
    pub spread: Spread,
    /// Weight of each instance on a server, from 1 to 100. Instances on other servers have the weight 1.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub weights: BTreeMap<Name, u16>,
}

/// A port of a virtual address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VipPort {
    /// At the address.
    pub port: u16,
    /// In the containers.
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
    /// One after the other.
    #[default]
    Turns,
    /// Those of one client go to one instance, as long as there are the same instances.
    Source,
}

impl Vip {
    /// The weight of an instance on this server.
    pub fn weight(&self, server: &Name) -> NonZeroU16 {
        self.weights.get(server).copied().and_then(NonZeroU16::new).unwrap_or(NonZeroU16::MIN)
    }

    /// Refuses ports and weights that cannot be.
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
