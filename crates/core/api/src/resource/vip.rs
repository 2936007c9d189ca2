//! Floating IPs: an address that one of several servers holds.

use super::{Resource, Secret};
use crate::{
    Name,
    spec::{ImageRef, validate},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, net::IpAddr};

/// The maximum number of servers that share a floating IP.
const SERVERS_MAX: usize = 8;

/// A floating IP, which moves to another server when the server that holds it fails. keepalived moves it on a shared link, even
/// without a manager. Elsewhere the manager moves it through a provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "FloatingIp")]
pub struct Vip {
    /// The 2 to 8 servers that can hold the address, the preferred one first. Without a provider, they must be on one link.
    pub servers: Vec<Name>,
    /// An IPv4 or IPv6 address: a free one in the servers' subnet, or one that the provider routes.
    pub address: IpAddr,
    /// The provider that routes the address to a server: the `NAME` of a program `roost-provider-NAME` on the managers, or the
    /// absolute path of a program there. Default: none, and keepalived moves the address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provider: Option<String>,
    /// Whether the provider is not called. A recovery from a backup sets this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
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

impl Vip {
    /// Returns the word between the resource's and the server's name in the names of the floating IP's containers.
    pub const fn container_part(&self) -> &'static str {
        if self.provider.is_some() { "vip" } else { "vrrp" }
    }
}

impl Resource for Vip {
    fn validate(&self) -> Vec<String> {
        let different = self.servers.iter().collect::<BTreeSet<_>>().len();
        let fits = different == self.servers.len() && (2..=SERVERS_MAX).contains(&different);
        let mut errors = Vec::from_iter((!fits).then(|| format!("a floating IP needs 2 to {SERVERS_MAX} different servers")));
        let address = self.address;
        let is_special = match address {
            IpAddr::V4(own) => own.is_broadcast(),
            IpAddr::V6(own) => own.is_unicast_link_local() || own.to_ipv4_mapped().is_some(),
        };
        if is_special || address.is_unspecified() || address.is_loopback() || address.is_multicast() {
            errors.push(format!("{address} cannot be a floating IP: use an address at which clients can reach a server"));
        }
        errors.extend(self.provider.as_deref().and_then(validate::provider_program));
        if self.paused && self.provider.is_none() {
            errors.push("only a floating IP with a provider can be paused".to_owned());
        }
        errors
    }

    fn secrets(&mut self) -> Vec<(String, &mut Secret)> {
        vec![("the VRRP password".to_owned(), &mut self.password)]
    }

    fn images(&mut self) -> Vec<&mut ImageRef> {
        vec![&mut self.image]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn each_mistake_is_named() {
        for (mut spec, says) in [
            (json!({"address": "2001:db8::7", "provider": "hetzner"}), ""),
            (json!({"address": "fe80::7"}), "cannot be a floating IP"),
            (json!({"address": "::ffff:192.0.2.7"}), "cannot be a floating IP"),
            (json!({"address": "127.0.0.1", "provider": "hetzner"}), "cannot be a floating IP"),
            (json!({"address": "192.0.2.7", "provider": "--help"}), "is not a provider"),
            (json!({"address": "192.0.2.7", "paused": true}), "can be paused"),
        ] {
            spec["servers"] = json!(["s1", "s2"]);
            let said = crate::json::from_value::<Vip>(spec).unwrap().validate();
            assert!(said.len() == usize::from(!says.is_empty()) && said.concat().contains(says), "{said:?}");
        }
    }
}
