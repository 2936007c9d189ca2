//! Floating IPs: an address in the servers' subnet that one of several servers holds.

use super::{Resource, Secret};
use crate::{Name, spec::ImageRef};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, net::Ipv4Addr};

/// The maximum number of servers that share a floating IP.
const SERVERS_MAX: usize = 8;

/// A floating IP, which keepalived moves to another server when the server that holds it fails. Failover works without a manager.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "FloatingIp")]
pub struct Vip {
    /// The 2 to 8 servers that can hold the address, the preferred one first. They must be on one link.
    pub servers: Vec<Name>,
    /// A free address in the servers' subnet.
    pub address: Ipv4Addr,
    /// TCP ports that must accept connections on a server for it to hold the address.
    #[serde(default)]
    pub checks: Vec<std::num::NonZeroU16>,
    /// The password that authenticates VRRP advertisements. Default: generated.
    #[serde(default)]
    pub password: Secret,
    /// An image with keepalived and either BusyBox, or bash and iproute2. Default: built from Debian's packages.
    #[serde(default)]
    pub image: ImageRef,
    /// The virtual router id, which the manager assigns.
    #[serde(default)]
    pub router: u8,
}

impl Resource for Vip {
    fn validate(&self) -> Vec<String> {
        let different = self.servers.iter().collect::<BTreeSet<_>>().len();
        let fits = different == self.servers.len() && (2..=SERVERS_MAX).contains(&different);
        (!fits).then(|| format!("a floating IP needs 2 to {SERVERS_MAX} different servers")).into_iter().collect()
    }

    fn secrets(&mut self) -> Vec<(String, &mut Secret)> {
        vec![("the VRRP password".to_owned(), &mut self.password)]
    }

    fn images(&mut self) -> Vec<&mut ImageRef> {
        vec![&mut self.image]
    }
}
