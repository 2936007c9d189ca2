//! Addresses: which ones of its server's subnet are taken, and which one a new instance gets.

use api::{InstanceId, cluster::server::ServerSpec};
use ipnet::Ipv4Net;
use std::net::Ipv4Addr;

/// Addresses of a subnet that instances may have: all but the network's, the gateway's (the first) and the broadcast.
pub(crate) fn usable_count(subnet: Ipv4Net) -> u32 {
    let all = u32::from(subnet.broadcast()) - u32::from(subnet.network());
    all.saturating_sub(2)
}

/// May an instance on this server have this address?
pub(crate) fn is_usable(server: &ServerSpec, address: Ipv4Addr) -> bool {
    let subnet = server.subnet;
    subnet.contains(&address) && address != subnet.network() && address != subnet.broadcast() && address != server.gateway()
}

/// The addresses of one server: a bit for each that instances may have.
pub(crate) struct AddressPool {
    first: u32,
    size: u32,
    free: u32,
    /// As long as the highest one taken needs: most servers use few.
    taken: Vec<u64>,
}

impl AddressPool {
    pub fn new(server: &ServerSpec) -> Self {
        Self::for_subnet(server.subnet)
    }

    /// Those of any subnet: the first is the gateway's.
    pub fn for_subnet(subnet: Ipv4Net) -> Self {
        let size = usable_count(subnet);
        Self { first: u32::from(subnet.network()).saturating_add(2), size, free: size, taken: Vec::new() }
    }

    /// The host addresses of a subnet that are in a range.
    pub fn for_range(subnet: Ipv4Net, range: Ipv4Net) -> Self {
        let first = u32::from(range.network()).max(u32::from(subnet.network()).saturating_add(1));
        let end = u32::from(range.broadcast()).saturating_add(1).min(subnet.broadcast().into());
        let size = end.saturating_sub(first);
        Self { first, size, free: size, taken: Vec::new() }
    }

    /// Whether this is one that instances may have.
    pub fn contains(&self, address: Ipv4Addr) -> bool {
        self.bit(address).is_some()
    }

    /// How many are free.
    pub fn free_count(&self) -> u32 {
        self.free
    }

    fn bit(&self, address: Ipv4Addr) -> Option<(usize, u64)> {
        let offset = u32::from(address).checked_sub(self.first).filter(|offset| *offset < self.size)?;
        Some(((offset / 64) as usize, 1 << (offset % 64)))
    }

    /// Takes one. One that is not of this pool, or is taken, changes nothing.
    pub fn reserve(&mut self, address: Ipv4Addr) {
        let Some((word, bit)) = self.bit(address) else { return };
        if self.taken.len() <= word {
            self.taken.resize(word + 1, 0);
        }
        self.free -= u32::from(self.taken[word] & bit == 0);
        self.taken[word] |= bit;
    }

    pub fn is_taken(&self, address: Ipv4Addr) -> bool {
        self.bit(address).is_some_and(|(word, bit)| self.taken.get(word).is_some_and(|taken| taken & bit != 0))
    }

    /// The address for a new instance: the search begins at a place that moves on with every instance made, so that an
    /// address just given back is not handed out again until the subnet has been gone round.
    pub fn choose(&self, id: InstanceId) -> Option<Ipv4Addr> {
        if self.free == 0 {
            return None;
        }
        let start = u32::try_from(id.0.saturating_sub(1) % u64::from(self.size)).unwrap_or(0);
        let turn = (start..self.size).chain(0..start);
        turn.map(|offset| Ipv4Addr::from(self.first + offset)).find(|address| !self.is_taken(*address))
    }
}
