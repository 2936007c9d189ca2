//! Dual-stack addressing. An IPv6 address is the network's prefix with the IPv4 address in its last 32 bits, so addresses,
//! subnets and rules are planned only once, for IPv4.

use crate::primitives::quantity::Timestamp;
use ipnet::{Ipv4Net, Ipv6Net};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    fmt,
    net::{Ipv4Addr, Ipv6Addr},
};

/// The longest prefix that leaves 32 bits for an IPv4 address.
const MAX_PREFIX_LEN: u8 = 96;
/// IPv6 needs this MTU on every link (RFC 8200, section 5).
pub const MIN_IPV6_MTU: u32 = 1280;
/// The prefix of the addresses that servers use as next hops for each other. Linux has no IPv6 routes with an IPv4 next hop.
pub const TRANSIT: Prefix = Prefix(Ipv6Net::new_assert(Ipv6Addr::new(0xfd52, 0x6f6f, 0x7374, 0, 0, 0, 0, 0), MAX_PREFIX_LEN));
/// Link-local addresses that Roost assigns. An interface needs one to solicit neighbours for packets that it forwards.
pub const LINK_LOCAL: Prefix = Prefix(Ipv6Net::new_assert(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0x5253, 0, 0), MAX_PREFIX_LEN));
/// The IPv4 addresses that stand in for IPv6 clients. The range is reserved (RFC 1112, section 4) and not private, so that no
/// program mistakes such a client for a neighbour.
pub const STAND_INS: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(248, 0, 0, 0), 8);

/// The cluster's setting for clients that connect over IPv6.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PublicIpv6 {
    /// Whether published ports, sites, load balancers and the API are open at the servers' IPv6 addresses.
    pub enabled: bool,
}

impl fmt::Display for PublicIpv6 {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.enabled {
            "public IPv6 is on: published ports and the API are open at the servers' IPv6 addresses"
        } else {
            "public IPv6 is off: published ports and the API are open only over IPv4"
        })
    }
}

/// The IPv6 subnet of a network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(transparent)]
pub struct Prefix(pub Ipv6Net);

impl Prefix {
    /// Returns the /64 subnets of a cluster's unique local address range (RFC 4193). The range's global ID comes from the
    /// cluster's creation time in milliseconds, so different clusters get different ranges.
    pub fn unique_local(created: Timestamp) -> impl Iterator<Item = Self> {
        let range = 0xfd << 120 | u128::from(created.0 % (1 << 40)) << 80;
        (0..=u16::MAX).map(move |number| Self(Ipv6Net::new_assert((range | u128::from(number) << 64).into(), 64)))
    }

    /// Returns the IPv6 address that corresponds to an IPv4 address.
    pub fn address(self, address: Ipv4Addr) -> Ipv6Addr {
        Ipv6Addr::from(u128::from(self.0.network()) | u128::from(u32::from(address)))
    }

    /// Returns the IPv6 subnet that corresponds to an IPv4 subnet. Host bits are kept.
    pub fn subnet(self, subnet: Ipv4Net) -> Ipv6Net {
        Ipv6Net::new_assert(self.address(subnet.addr()), MAX_PREFIX_LEN + subnet.prefix_len())
    }

    /// Returns the IPv4 address embedded in an IPv6 address, if the address was derived from this prefix.
    pub fn ipv4(self, address: Ipv6Addr) -> Option<Ipv4Addr> {
        let [.., a, b, c, d] = address.octets();
        Some(Ipv4Addr::new(a, b, c, d)).filter(|low| self.address(*low) == address)
    }

    /// Whether the two prefixes have addresses in common.
    pub fn overlaps(self, other: Self) -> bool {
        self.0.contains(&other.0) || other.0.contains(&self.0)
    }

    /// Returns an error message if the prefix cannot be a network's IPv6 subnet.
    pub fn validate(self) -> Option<String> {
        let is_global = self.0.addr().segments()[0] >> 13 == 1;
        if self.0.trunc() != self.0 {
            Some(format!("{self} is an address, not a subnet: did you mean {}?", self.0.trunc()))
        } else if self.0.prefix_len() > MAX_PREFIX_LEN {
            Some(format!("IPv6 subnet {self} is too small: use a prefix of {MAX_PREFIX_LEN} or less, usually 64"))
        } else if !(is_global || self.0.addr().is_unique_local()) {
            Some(format!("IPv6 subnet {self} cannot be routed: use a part of fd00::/8 or 2000::/3"))
        } else {
            self.overlaps(TRANSIT)
                .then(|| format!("IPv6 subnet {self} overlaps {TRANSIT}, which the servers use: choose another"))
        }
    }
}

impl fmt::Display for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prefix(text: &str) -> Prefix {
        Prefix(text.parse().unwrap())
    }

    #[test]
    fn the_ipv4_address_is_the_end_of_the_ipv6_address() {
        let (prefix, address) = (prefix("fd00:9::/64"), Ipv4Addr::new(10, 9, 0, 5));
        assert_eq!(prefix.address(address).to_string(), "fd00:9::a09:5");
        assert_eq!(prefix.subnet("10.9.1.0/24".parse().unwrap()).to_string(), "fd00:9::a09:100/120");
        assert_eq!(prefix.ipv4(prefix.address(address)), Some(address));
        assert_eq!(prefix.ipv4("fd00:9::1:a09:5".parse().unwrap()), None);
    }

    #[test]
    fn only_routable_subnets_of_sufficient_size_are_accepted() {
        for good in ["fd00:9::/64", "2001:db8::/48", "fd00::/96"] {
            assert_eq!(prefix(good).validate(), None);
        }
        for bad in ["fd00::1/64", "fd00::/112", "fe80::/64", "ff02::/64", "::/0", "fd00::/8"] {
            assert!(prefix(bad).validate().is_some(), "{bad}");
        }
    }
}
