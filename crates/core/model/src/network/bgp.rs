//! The BGP settings of a `bgp` network: its autonomous system, external routers and route reflectors.

use crate::primitives::name::Name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{fmt, net::Ipv4Addr, str::FromStr};

/// The default autonomous system number, which is the first one for private use (RFC 6996).
pub const DEFAULT_AS: u32 = 64_512;
/// The reserved autonomous system numbers (RFC 7607, RFC 6793, RFC 7300).
const RESERVED: [u32; 4] = [0, 23_456, 65_535, u32::MAX];

/// The settings for announcing a network's routes with BGP.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Bgp {
    /// The autonomous system number of the network's servers. Default: 64512.
    #[serde(rename = "as", default = "default_as")]
    pub number: u32,
    /// External routers that receive the routes to the network's containers.
    #[serde(default)]
    pub routers: Vec<Router>,
    /// The servers that act as route reflectors. Default: none, so the servers form a full mesh.
    #[serde(default)]
    pub reflectors: Vec<Name>,
}

const fn default_as() -> u32 {
    DEFAULT_AS
}

impl Default for Bgp {
    fn default() -> Self {
        Self { number: DEFAULT_AS, routers: Vec::new(), reflectors: Vec::new() }
    }
}

impl Bgp {
    /// Returns all validation errors, one message each.
    pub fn validate(&self) -> Vec<String> {
        let numbers = std::iter::once(self.number).chain(self.routers.iter().map(|router| router.number));
        let reserved = numbers.filter(|number| RESERVED.contains(number));
        reserved.map(|number| format!("no autonomous system has the number {number}: use 64512 to 65534 for your own")).collect()
    }
}

/// A router outside the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Router {
    /// The router's address.
    pub address: Ipv4Addr,
    /// The router's autonomous system number.
    #[serde(rename = "as")]
    pub number: u32,
}

impl fmt::Display for Router {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.address, self.number)
    }
}

impl FromStr for Router {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once(':').and_then(|(address, number)| Some((address.parse().ok()?, number.parse().ok()?)));
        let (address, number) =
            parts.ok_or_else(|| format!("{text:?} is not a router: write its address and AS as 10.0.0.1:65001"))?;
        Ok(Self { address, number })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_router_is_its_address_and_its_autonomous_system() {
        let router: Router = "10.0.0.1:65001".parse().unwrap();
        assert_eq!((router.address, router.number, router.to_string()), ([10, 0, 0, 1].into(), 65_001, "10.0.0.1:65001".into()));
        for wrong in ["10.0.0.1", "10.0.0.1:", "router:65001", "10.0.0.1:65001:1", "10.0.0.1:4294967296"] {
            assert!(wrong.parse::<Router>().unwrap_err().contains("10.0.0.1:65001"), "{wrong}");
        }
    }

    #[test]
    fn reserved_as_numbers_are_rejected() {
        assert_eq!(Bgp::default().validate(), Vec::<String>::new());
        let router = Router { address: [10, 0, 0, 1].into(), number: 0 };
        assert_eq!(Bgp { number: 65_535, routers: vec![router], ..Bgp::default() }.validate().len(), 2);
    }
}
