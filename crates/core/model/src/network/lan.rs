//! Networks on a physical interface of the servers. Their containers are hosts on that LAN.

use ipnet::Ipv4Net;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::Ipv4Addr;

/// The LAN that a network is on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Lan {
    /// The name of the LAN interface on each of the network's servers.
    pub interface: String,
    /// The LAN's router. Default: the first address of the subnet.
    #[serde(default)]
    pub gateway: Option<Ipv4Addr>,
    /// The range from which containers get addresses, unless they request a specific one. Default: the whole subnet.
    #[serde(default)]
    pub ip_range: Option<Ipv4Net>,
}

impl Lan {
    /// The router's address.
    pub fn router(&self, subnet: Ipv4Net) -> Ipv4Addr {
        self.gateway.unwrap_or_else(|| Ipv4Addr::from(u32::from(subnet.network()).saturating_add(1)))
    }

    /// Returns all validation errors, one message each.
    pub fn validate(&self, subnet: Option<Ipv4Net>) -> Vec<String> {
        let (name, mut out) = (&self.interface, Vec::new());
        let is_name =
            (1..=15).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        if !is_name || name == "lo" || name.starts_with("roost") {
            out.push(format!(
                "{name:?} cannot be the interface to a LAN: name an Ethernet interface of the servers, such as eth1"
            ));
        }
        let Some(subnet) = subnet else {
            out.push(format!(
                "a network on interface {name} needs the subnet of that LAN: add it, as in --subnet 192.168.1.0/24"
            ));
            return out;
        };
        if let Some(gateway) = self.gateway.filter(|gateway| *gateway <= subnet.network() || *gateway >= subnet.broadcast()) {
            out.push(format!("gateway {gateway} is not a host address of {subnet}: name the router of the LAN"));
        }
        if let Some(range) = self.ip_range.filter(|range| !subnet.contains(range)) {
            out.push(format!("range {range} is outside the subnet: use a part of {subnet}"));
        }
        out
    }
}
