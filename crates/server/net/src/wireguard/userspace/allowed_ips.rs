//! WireGuard's allowed IPs: maps an address to a peer by longest prefix match.

use ipnet::IpNet;
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// A routing table from subnets to peer numbers.
#[derive(Default)]
pub struct Subnets {
    peers: BTreeMap<IpNet, usize>,
    /// The prefix lengths in use for IPv4 and for IPv6. There are few, so a lookup tries each, longest first.
    lengths: [BTreeSet<u8>; 2],
}

impl Subnets {
    /// Assigns a subnet to a peer, replacing any previous owner.
    pub fn assign(&mut self, subnet: IpNet, peer: usize) {
        self.lengths[usize::from(subnet.addr().is_ipv6())].insert(subnet.prefix_len());
        self.peers.insert(subnet.trunc(), peer);
    }

    /// Removes all subnets of a peer. Their prefix lengths stay in `lengths`, where each unused one costs an extra map lookup.
    pub fn remove_peer(&mut self, peer: usize) {
        self.peers.retain(|_, owner| *owner != peer);
    }

    /// Returns the peer with the most specific subnet that contains `address`.
    pub fn find(&self, address: IpAddr) -> Option<usize> {
        let lengths = self.lengths[usize::from(address.is_ipv6())].iter().rev();
        lengths.filter_map(|length| IpNet::new(address, *length).ok()).find_map(|subnet| self.peers.get(&subnet.trunc()).copied())
    }

    /// Returns the subnets of a peer.
    pub fn assigned_to(&self, peer: usize) -> Vec<IpNet> {
        self.peers.iter().filter(|(_, owner)| **owner == peer).map(|(subnet, _)| *subnet).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_subnet_counts() {
        let mut subnets = Subnets::default();
        for (subnet, peer) in [("10.0.0.0/8", 1), ("10.1.0.0/16", 2), ("10.1.2.3/32", 3), ("fd00::/8", 4), ("0.0.0.0/0", 5)] {
            subnets.assign(subnet.parse().unwrap(), peer);
        }
        let find = |subnets: &Subnets, address: &str| subnets.find(address.parse().unwrap());
        assert_eq!(
            ["10.9.0.1", "10.1.2.4", "10.1.2.3", "fd00::1", "9.9.9.9"].map(|a| find(&subnets, a)),
            [1, 2, 3, 4, 5].map(Some)
        );
        assert_eq!(find(&subnets, "fe80::1"), None);
        subnets.remove_peer(2);
        assert_eq!(find(&subnets, "10.1.2.4"), Some(1));
        subnets.assign("10.0.0.0/8".parse().unwrap(), 3);
        assert_eq!(subnets.assigned_to(3).len(), 2);
        assert_eq!(subnets.assigned_to(1), []);
    }
}
