//! The scheduler: filters that say why not, and the choice of the best server that is left.

mod binpack;
mod explain;
mod filter;
pub mod fleet;
mod free_share;
pub(crate) mod platform;
mod search;

pub(crate) use explain::{ADD_SERVER, PlacementFailure, explain, summary};
pub(crate) use filter::fit;
pub(crate) use search::Search;

use crate::schedule::fleet::{ByServer, Fleet, Key, Resources, ServerSet, cpu_bucket};
use api::{
    Name,
    spec::{PlacementRules, PublishedPort, Strategy},
};
use std::{collections::BTreeSet, net::Ipv4Addr};

/// What is to be placed.
pub(crate) struct Request<'r> {
    /// The job or container.
    pub name: &'r Name,
    /// What one instance reserves.
    pub resources: Resources,
    /// Names of the volumes it mounts.
    pub volumes: BTreeSet<&'r str>,
    /// Those of them that only some servers can mount.
    pub affinities: Vec<crate::storage::volume::VolumeAffinity<'r>>,
    /// The processors that its images need.
    pub platforms: Vec<platform::Requirement>,
    /// The job's rules; a lone container has the default ones.
    pub rules: &'r PlacementRules,
    /// Only these servers.
    pub allowed: Option<ServerSet>,
    /// The server that its group is on.
    pub anchor: Option<usize>,
    /// Ports that must be free on the server itself: a lone container's.
    pub ports: &'r [PublishedPort],
    /// The address asked for.
    pub address: Option<Ipv4Addr>,
    /// A lone container, not an instance of a job.
    pub standalone: bool,
    /// Its old instance goes before it comes, and leaves it its address.
    pub stops_first: bool,
}

impl Request<'_> {
    /// How to choose. What reserves nothing leaves every server's share as it is, so that all of a job would go to one: then its own
    /// instances count.
    pub fn strategy(&self) -> Strategy {
        match self.rules.strategy {
            Strategy::Resource if self.resources.memory == 0 && self.resources.cpu == 0 => Strategy::Spread,
            strategy => strategy,
        }
    }
}

/// How many slots of the job each server runs.
#[derive(Clone, Default)]
pub(crate) struct SlotCounts(pub ByServer<u32>);

impl SlotCounts {
    pub fn count_on(&self, server: usize) -> u32 {
        self.0.get(&server).copied().unwrap_or(0)
    }

    pub fn add(&mut self, server: usize) {
        *self.0.entry(server).or_default() += 1;
    }

    pub fn remove(&mut self, server: usize) {
        if let Some(count) = self.0.get_mut(&server) {
            *count = count.saturating_sub(1);
        }
    }
}

/// The slot that is to be filled.
#[derive(Clone, Default)]
pub(crate) struct Slot {
    /// Servers that run it already: a replacement there does not count twice.
    pub current: Vec<usize>,
    /// Rather not there: it failed there.
    pub avoid: Vec<usize>,
    /// Only there, for its volumes are there. Empty: anywhere.
    pub homes: Vec<usize>,
}

impl Slot {
    /// Is a server passed by that may come into question for another slot of the same job?
    pub fn skips(&self, server: usize) -> bool {
        self.avoid.contains(&server)
    }

    /// Is it counted among those of this server already? It runs there, or it will come back to its volumes.
    pub fn is_counted(&self, server: usize) -> bool {
        self.current.contains(&server) || self.homes.contains(&server)
    }
}

/// All that a filter looks at.
#[derive(Clone, Copy)]
pub(crate) struct SchedulingContext<'v, 'f> {
    pub fleet: &'v Fleet<'f>,
    pub request: &'v Request<'v>,
    pub slot_counts: &'v SlotCounts,
}

/// Smaller is better.
pub(crate) type Score = (u64, Key);

impl SchedulingContext<'_, '_> {
    /// Slots of the job on this server, other than the one to be filled.
    pub fn other_slots_on(&self, server: usize, slot: &Slot) -> u32 {
        self.slot_counts.count_on(server).saturating_sub(u32::from(slot.is_counted(server)))
    }

    /// How good a server is, by the job's strategy. The orders in [`crate::fleet::Index`] agree with it.
    pub fn score(&self, server: usize, slot: &Slot) -> Score {
        let host = &self.fleet.hosts[server];
        match self.request.strategy() {
            Strategy::Resource => (0, crate::schedule::fleet::share_key(host)),
            Strategy::Spread => (u64::from(self.other_slots_on(server, slot)), crate::schedule::fleet::share_key(host)),
            Strategy::Binpack if host.instances == 0 => (u64::MAX, crate::schedule::fleet::size_key(host)),
            Strategy::Binpack if self.request.resources.memory > 0 => (0, crate::schedule::fleet::free_memory_key(host)),
            Strategy::Binpack => (u64::from(cpu_bucket(host.cpu_free())), crate::schedule::fleet::free_memory_key(host)),
        }
    }
}
