//! Sorted indexes over the schedulable servers, so that choosing a server takes a few lookups instead of a scan.
//!
//! The first order is by the fraction of capacity that is free, largest first. Each machine size has its own list, because in a
//! mixed list the search might have to skip all small servers before it finds one that fits.
//!
//! The second order is by fullness. Servers in use are grouped by free CPU and then sorted by free memory. Empty servers are
//! sorted largest first.

use super::{Host, Resources};
use std::collections::{BTreeMap, BTreeSet};

/// A server's sort key; smaller is better. The upper 48 bits are the score, and the lower 16 are the server's rank, which makes
/// the key unique (server numbers have 16 bits). It is a single integer because placement spends its time iterating over sets of
/// keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key(u64);

impl Key {
    /// The largest score that fits into a key. As an amount of memory it is 256 TiB, and servers with more are treated as equal.
    const MAX_SCORE: u64 = (1 << 48) - 1;

    fn new(score: u64, rank: u32) -> Self {
        Self(score.min(Self::MAX_SCORE) << 16 | u64::from(rank & 0xFFFF))
    }

    /// Returns the smallest key with this score, for use as a range bound.
    pub fn lower_bound(score: u64) -> Self {
        Self::new(score, 0)
    }

    pub fn rank(self) -> u32 {
        (self.0 & 0xFFFF) as u32
    }
}

/// A sorted index of the schedulable servers that have one label, or of all schedulable servers.
pub(crate) struct Index {
    label: Option<(String, String)>,
    /// The size class of each server, by position. `None` if the server is not in this index.
    class_of: Vec<Option<u16>>,
    members: usize,
    pub sizes: Vec<SizeClass>,
    /// The servers that have instances, by bucket of free CPU and then by free memory.
    pub used: BTreeMap<u8, BTreeSet<Key>>,
    /// Servers without any instance, the largest first.
    pub empty: BTreeSet<Key>,
}

/// A group of servers of similar size. Their memory lies between the same two powers of two, and so does their CPU capacity.
pub(crate) struct SizeClass {
    bounds: (u8, u8),
    /// The memory of the largest server in the class. No larger request fits on any of them.
    pub memory: u64,
    /// The CPU capacity of the largest server in the class. No larger request fits on any of them.
    pub cpu: u32,
    /// The servers of this size class, starting with the one that has the largest fraction of its capacity free.
    pub by_share: BTreeSet<Key>,
}

impl Index {
    /// Creates an empty index for the schedulable servers with this label. The caller inserts the servers.
    pub fn new(label: Option<(&str, &str)>, hosts: &[Host<'_>]) -> Self {
        let mut made = Self {
            label: label.map(|(key, value)| (key.to_owned(), value.to_owned())),
            class_of: Vec::with_capacity(hosts.len()),
            members: 0,
            sizes: Vec::new(),
            used: BTreeMap::new(),
            empty: BTreeSet::new(),
        };
        for host in hosts {
            let carries = label.is_none_or(|(key, value)| host.spec.labels.get(key).is_some_and(|own| own == value));
            let class = (carries && host.unschedulable.is_none()).then(|| made.ensure_size_class(host));
            made.members += usize::from(class.is_some());
            made.class_of.push(class);
        }
        made
    }

    fn ensure_size_class(&mut self, host: &Host<'_>) -> u16 {
        let Resources { memory, cpu } = host.capacity;
        let bounds = (log2(memory), log2(u64::from(cpu)));
        let known = self.sizes.iter().position(|size| size.bounds == bounds);
        let at = known.unwrap_or_else(|| {
            self.sizes.push(SizeClass { bounds, memory: 0, cpu: 0, by_share: BTreeSet::new() });
            self.sizes.len() - 1
        });
        let size = &mut self.sizes[at];
        size.memory = size.memory.max(memory);
        size.cpu = size.cpu.max(cpu);
        // The conversion cannot fail: there are at most 65 × 33 size classes.
        u16::try_from(at).unwrap_or(u16::MAX)
    }

    pub fn is_for(&self, label: Option<(&str, &str)>) -> bool {
        self.label.as_ref().map(|(key, value)| (key.as_str(), value.as_str())) == label
    }

    /// Returns the number of servers that this index covers.
    pub fn members(&self) -> usize {
        self.members
    }

    /// Inserts a server according to its current usage. A server without a free address is left out.
    pub fn insert(&mut self, server: usize, host: &Host<'_>) {
        let Some(class) = self.class_of[server] else { return };
        if host.addresses.free_count() == 0 {
            return;
        }
        self.sizes[usize::from(class)].by_share.insert(share_key(host));
        if host.instances == 0 {
            self.empty.insert(size_key(host));
        } else {
            self.used.entry(cpu_bucket(host.cpu_free())).or_default().insert(free_memory_key(host));
        }
    }

    /// Removes a server that [`Index::insert`] added. Call it before the server's usage changes, because the keys are derived
    /// from the usage.
    pub fn remove(&mut self, server: usize, host: &Host<'_>) {
        let Some(class) = self.class_of[server] else { return };
        self.sizes[usize::from(class)].by_share.remove(&share_key(host));
        if host.instances == 0 {
            self.empty.remove(&size_key(host));
        } else if let Some(bucket) = self.used.get_mut(&cpu_bucket(host.cpu_free())) {
            bucket.remove(&free_memory_key(host));
        }
    }
}

/// The step, in millionths, in which the free fractions of servers' capacity are compared. With an exact comparison, all
/// instances that reserve nothing would go to the one server with marginally the most free capacity.
const SHARE_GRANULARITY: u64 = 50_000;

/// Returns a key that sorts servers by the largest fraction of free capacity, then by the fewest instances.
pub(crate) fn share_key(host: &Host<'_>) -> Key {
    let taken = (1_000_000 - host.free_share().min(1_000_000)) / SHARE_GRANULARITY;
    // The instance count fits in 16 bits, because a server has fewer than 2¹⁶ addresses and each instance uses one.
    Key::new((taken << 16) | u64::from(host.instances.min(0xFFFF)), host.rank)
}

/// Returns a key that sorts servers by least free memory.
pub(crate) fn free_memory_key(host: &Host<'_>) -> Key {
    Key::new(host.memory_free(), host.rank)
}

/// Returns a key that sorts servers by most total memory.
pub(crate) fn size_key(host: &Host<'_>) -> Key {
    Key::new(Key::MAX_SCORE - host.capacity.memory.min(Key::MAX_SCORE), host.rank)
}

fn log2(value: u64) -> u8 {
    u8::try_from(value.checked_ilog2().map_or(0, |log| log + 1)).unwrap_or(u8::MAX)
}

/// Maps an amount of CPU to a bucket, with two buckets per power of two. A server whose free CPU is in a higher bucket than a
/// request always has enough CPU for that request.
pub(crate) fn cpu_bucket(cpu: u32) -> u8 {
    let power = log2(u64::from(cpu));
    let upper_half = power >= 2 && cpu & (1 << (power - 2)) != 0;
    power * 2 + u8::from(upper_half)
}
