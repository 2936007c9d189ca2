//! Tracks which IPv4 addresses of a subnet are in use, and allocates one for a new instance.

use api::{
    ClusterState, InstanceId,
    cluster::{
        index::{Placed, PlacementIndex},
        server::ServerSpec,
    },
};
use ipnet::Ipv4Net;
use std::net::Ipv4Addr;

/// Returns how many addresses of a subnet are available to instances: all except the network, gateway (first host) and broadcast
/// addresses.
pub(crate) fn usable_count(subnet: Ipv4Net) -> u32 {
    let all = u32::from(subnet.broadcast()) - u32::from(subnet.network());
    all.saturating_sub(2)
}

/// Whether `address` is a valid instance address in the server's subnet.
pub(crate) fn is_usable(server: &ServerSpec, address: Ipv4Addr) -> bool {
    let subnet = server.subnet;
    subnet.contains(&address) && address != subnet.network() && address != subnet.broadcast() && address != server.gateway()
}

/// Returns the instance that has this address in the default network.
pub(crate) fn instance_at<'a>(state: &ClusterState, index: &'a PlacementIndex, address: Ipv4Addr) -> Option<&'a Placed> {
    let server = state.servers.values().find(|server| server.subnet.contains(&address))?;
    index.on(&server.name).find(|placed| placed.placement.address == address).map(AsRef::as_ref)
}

/// A bitmap of the addresses in one subnet that can be allocated to instances.
pub(crate) struct AddressPool {
    first: u32,
    size: u32,
    free: u32,
    /// One bit per address, set if it is allocated, from the multiple of 64 at or below `first`. The vector only grows up to the
    /// highest allocated address, because most servers use few.
    taken: Vec<u64>,
}

impl AddressPool {
    pub fn new(server: &ServerSpec) -> Self {
        Self::for_subnet(server.subnet)
    }

    /// Creates an empty pool for a subnet. The first host address is reserved for the gateway.
    pub fn for_subnet(subnet: Ipv4Net) -> Self {
        let size = usable_count(subnet);
        Self { first: u32::from(subnet.network()).saturating_add(2), size, free: size, taken: Vec::new() }
    }

    /// Creates an empty pool of the host addresses of `subnet` that are also in `range`.
    pub fn for_range(subnet: Ipv4Net, range: Ipv4Net) -> Self {
        let first = u32::from(range.network()).max(u32::from(subnet.network()).saturating_add(1));
        let end = u32::from(range.broadcast()).saturating_add(1).min(subnet.broadcast().into());
        let size = end.saturating_sub(first);
        Self { first, size, free: size, taken: Vec::new() }
    }

    /// Whether the address belongs to this pool, allocated or not.
    pub fn contains(&self, address: Ipv4Addr) -> bool {
        self.bit(address).is_some()
    }

    /// Returns the number of free addresses.
    pub fn free_count(&self) -> u32 {
        self.free
    }

    fn bit(&self, address: Ipv4Addr) -> Option<(usize, u64)> {
        let offset = u32::from(address).checked_sub(self.first).filter(|offset| *offset < self.size)? + self.first % 64;
        Some(((offset / 64) as usize, 1 << (offset % 64)))
    }

    /// Marks an address as allocated. Does nothing if it is outside the pool or already allocated.
    pub fn reserve(&mut self, address: Ipv4Addr) {
        self.reserve_block(u32::from(address) / 64, 1 << (u32::from(address) % 64));
    }

    /// Like [`Self::reserve`], for each address `64 * block + b` whose bit `b` is set.
    pub fn reserve_block(&mut self, block: u32, bits: u64) {
        let below = |address: u32| 1u64.checked_shl(address.saturating_sub(block * 64)).map_or(u64::MAX, |bit| bit - 1);
        let bits = bits & below(self.first.saturating_add(self.size)) & !below(self.first);
        if bits == 0 {
            return;
        }
        let word = (block - self.first / 64) as usize;
        if self.taken.len() <= word {
            self.taken.resize(word + 1, 0);
        }
        self.free -= (bits & !self.taken[word]).count_ones();
        self.taken[word] |= bits;
    }

    /// Marks an address as free, if it is allocated.
    pub fn release(&mut self, address: Ipv4Addr) {
        if let Some((word, bit)) = self.bit(address).filter(|_| self.is_taken(address)) {
            self.taken[word] &= !bit;
            self.free += 1;
        }
    }

    pub fn is_taken(&self, address: Ipv4Addr) -> bool {
        self.bit(address).is_some_and(|(word, bit)| self.taken.get(word).is_some_and(|taken| taken & bit != 0))
    }

    /// Picks a free address for a new instance. The search starts at an offset derived from the instance id, so a recently
    /// released address is not reused until allocation has wrapped around the subnet.
    pub fn choose(&self, id: InstanceId) -> Option<Ipv4Addr> {
        self.free_from(id.0.saturating_sub(1)).next()
    }

    /// Returns all free addresses, starting at an offset and wrapping around.
    pub fn free_from(&self, offset: u64) -> impl Iterator<Item = Ipv4Addr> {
        let start = u32::try_from(offset % u64::from(self.size.max(1))).unwrap_or(0);
        let all = (start..self.size).chain(0..start).map(|offset| Ipv4Addr::from(self.first + offset));
        all.filter(|address| !self.is_taken(*address)).take(self.free as usize)
    }
}

/// Whether an address is that of a server, or one that a container of another project can get.
pub fn may_be_of_others(state: &api::ClusterState, project: api::project::ProjectId, address: Ipv4Addr) -> bool {
    use api::resource::{Kind, Spec};
    let mut others = state.records.of_kind(Kind::Network).filter(|record| record.name.project() != project);
    state.cluster.as_ref().is_some_and(|cluster| cluster.range.contains(&address))
        || state.servers.values().any(|server| server.address == address)
        || others.any(|record| matches!(&record.spec, Spec::Network(own) if own.subnet.is_some_and(|net| net.contains(&address))))
}
