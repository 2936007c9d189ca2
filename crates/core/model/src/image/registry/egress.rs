//! The addresses that a server does not contact when it makes registry requests for a project.

use ipnet::IpNet;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// Limits on the destinations of registry requests. The default has none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct EgressLimits {
    /// The ranges that must not be contacted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub denied: Vec<IpNet>,
    /// The hosts that may have any address, as in `mirror.example:5000`. Without a port, the scheme's default port is meant.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub exempt: Vec<String>,
}

impl EgressLimits {
    /// Whether every address may be contacted.
    pub const fn is_unlimited(&self) -> bool {
        self.denied.is_empty()
    }

    /// Whether an address is in a denied range. An IPv4-mapped address counts as its IPv4 address.
    pub fn denies(&self, address: IpAddr) -> bool {
        self.denied.iter().any(|range| range.contains(&address.to_canonical()))
    }
}
