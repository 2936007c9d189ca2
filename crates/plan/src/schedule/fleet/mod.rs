//! The fleet: what every server has left while placements are made, with the orders that make the choice quick.

mod anti_affinity;
mod index;
mod ports;
mod server_map;

pub(crate) use anti_affinity::AntiAffinity;
pub(crate) use index::{Index, Key, cpu_bucket, free_memory_key, share_key, size_key};
pub(crate) use server_map::{ByServer, ServerSet};

use crate::{network::address::AddressPool, planner::cluster_view::ClusterView};
use api::{
    InstanceId,
    cluster::server::{Liveness, ServerSpec},
    image::Platform,
    plan::Placement,
    report::HeldPort,
    spec::{PodTemplate, PortRange},
};
use ports::PortOwners;
use std::{
    cell::Cell,
    collections::{BTreeMap, HashMap},
    net::Ipv4Addr,
};

/// Why a server takes nothing new at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Unschedulable {
    Lost,
    Away,
    Unknown,
    Draining,
}

/// What one instance reserves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Resources {
    pub memory: u64,
    pub cpu: u32,
}

impl Resources {
    pub fn reserved_by(template: &PodTemplate) -> Self {
        Self { memory: template.memory().0, cpu: template.cpu().0 }
    }

    pub fn times(self, count: u32) -> Self {
        Self { memory: self.memory.saturating_mul(u64::from(count)), cpu: self.cpu.saturating_mul(count) }
    }

    pub fn minus(self, other: Self) -> Self {
        Self { memory: self.memory.saturating_sub(other.memory), cpu: self.cpu.saturating_sub(other.cpu) }
    }

    pub fn plus(self, other: Self) -> Self {
        Self { memory: self.memory.saturating_add(other.memory), cpu: self.cpu.saturating_add(other.cpu) }
    }
}

/// One server while placements are made.
pub(crate) struct Host<'a> {
    pub spec: &'a ServerSpec,
    /// `None` if the server has not reported its architecture.
    pub platform: Option<Platform>,
    pub unschedulable: Option<Unschedulable>,
    pub reserved: Resources,
    pub instances: u32,
    pub addresses: AddressPool,
    /// What it has, beside what is reserved of it.
    capacity: Resources,
    /// Place among equals.
    pub rank: u32,
    /// Ports that programs of the server have.
    listening_ports: &'a [HeldPort],
}

impl Host<'_> {
    pub fn memory_free(&self) -> u64 {
        self.capacity.memory.saturating_sub(self.reserved.memory)
    }

    pub fn cpu_free(&self) -> u32 {
        self.capacity.cpu.saturating_sub(self.reserved.cpu)
    }

    /// The smaller of the free shares of memory and processor, in millionths.
    pub fn free_share(&self) -> u64 {
        // Kilobytes, so that a million times as much fits into 64 bits.
        let memory = share(self.memory_free() >> 10, self.capacity.memory >> 10);
        memory.min(share(u64::from(self.cpu_free()), u64::from(self.capacity.cpu)))
    }

    pub fn has_capacity(&self, resources: Resources) -> bool {
        // Nothing reserved fits anywhere, also where more has been reserved than the server now says it has.
        (resources.memory == 0 || resources.memory <= self.memory_free())
            && (resources.cpu == 0 || resources.cpu <= self.cpu_free())
    }
}

fn share(free: u64, all: u64) -> u64 {
    free.saturating_mul(1_000_000) / all.max(1)
}

/// Every server, and everything placed on it.
pub(crate) struct Fleet<'a> {
    /// In the order of [`Look::servers`].
    pub hosts: Vec<Host<'a>>,
    /// Servers by rank.
    by_rank: Vec<usize>,
    /// Ports that lone containers publish, by server.
    ports: HashMap<usize, PortOwners>,
    /// Ports that jobs publish, on every server.
    job_ports: PortOwners,
    pub anti_affinity: AntiAffinity<'a>,
    indexes: Vec<Index>,
    next_instance: u64,
    /// How often a server was looked at, for the law that this stays small.
    visits: Cell<u64>,
}

impl<'a> Fleet<'a> {
    /// All servers, empty.
    pub fn new(view: &ClusterView<'a>, seed: u64) -> Self {
        let mut by_rank: Vec<usize> = (0..view.servers.len()).collect();
        if seed != 0 {
            by_rank.sort_by_key(|index| splitmix64(seed, *index));
        }
        let mut ranks = vec![0; by_rank.len()];
        for (rank, index) in (0u32..).zip(&by_rank) {
            ranks[*index] = rank;
        }
        let hosts = view.servers.iter().zip(ranks).map(|(server, rank)| Host {
            spec: server.spec,
            platform: Platform::from_server(&server.spec.facts),
            unschedulable: unschedulable_reason(server.liveness, server.spec.draining),
            reserved: Resources::default(),
            instances: 0,
            addresses: AddressPool::new(server.spec),
            capacity: Resources { memory: server.spec.facts.memory.0, cpu: server.spec.facts.cpu.0 },
            rank,
            listening_ports: server.report.map_or(&[], |report| &report.ports),
        });
        Self {
            hosts: hosts.collect(),
            by_rank,
            ports: HashMap::new(),
            job_ports: PortOwners::default(),
            anti_affinity: AntiAffinity::new(view.state),
            indexes: Vec::new(),
            next_instance: view.state.next_instance.max(1),
            visits: Cell::new(0),
        }
    }

    /// Counts a look at a server.
    pub fn count_visit(&self) {
        self.visits.set(self.visits.get() + 1);
    }

    /// How often a server was looked at since the fleet was made.
    #[cfg(test)]
    pub fn visits(&self) -> u64 {
        self.visits.get()
    }

    /// The server with this rank.
    pub fn at_rank(&self, rank: u32) -> usize {
        self.by_rank[rank as usize]
    }

    /// Counts a placement that exists. `room` is what its template reserves.
    pub fn add_existing(&mut self, server: usize, placement: &Placement, resources: Resources) {
        let host = &mut self.hosts[server];
        host.reserved = host.reserved.plus(resources);
        host.instances += 1;
        host.addresses.reserve(placement.address);
    }

    /// Counts the ports a lone container publishes on its server.
    pub fn reserve_ports(&mut self, server: usize, owner: &str, template: &PodTemplate) {
        self.ports.entry(server).or_default().add(owner, template);
    }

    /// Counts the ports a job publishes everywhere.
    pub fn reserve_job_ports(&mut self, owner: &str, template: &PodTemplate) {
        self.job_ports.add(owner, template);
    }

    /// The container, job or program that has any of these ports of this server.
    pub fn port_owner(&self, server: usize, ports: PortRange) -> Option<&str> {
        let own = self.ports.get(&server).and_then(|owners| owners.find(ports));
        let held = || self.hosts[server].listening_ports.iter().find(|held| ports.is_blocked_by(held.port, held.protocol));
        own.or_else(|| self.job_ports.find(ports)).or_else(|| held().map(|held| held.program.as_str()))
    }

    /// Takes the next instance id and an address on this server.
    pub fn allocate(&mut self, server: usize, requested: Option<Ipv4Addr>) -> Option<(InstanceId, Ipv4Addr)> {
        let id = InstanceId(self.next_instance);
        let address = requested.or_else(|| self.hosts[server].addresses.choose(id))?;
        self.next_instance += 1;
        Some((id, address))
    }

    /// The first instance id not taken.
    pub fn next_instance(&self) -> u64 {
        self.next_instance
    }

    /// Counts a placement just made, and keeps the orders.
    pub fn add_placement(&mut self, server: usize, placement: &Placement, resources: Resources) {
        for index in &mut self.indexes {
            index.remove(server, &self.hosts[server]);
        }
        self.add_existing(server, placement, resources);
        for index in &mut self.indexes {
            index.insert(server, &self.hosts[server]);
        }
    }

    /// The orders of the servers with one of these labels, the rarest of them; of all servers when none is asked for.
    /// Made at its first use and kept from then on.
    pub fn index_for_labels(&mut self, labels: &BTreeMap<String, String>) -> usize {
        let wanted: Vec<Option<(&str, &str)>> = match labels.is_empty() {
            true => vec![None],
            false => labels.iter().map(|(key, value)| Some((key.as_str(), value.as_str()))).collect(),
        };
        let made: Vec<usize> = wanted.into_iter().map(|label| self.ensure_index(label)).collect();
        made.into_iter().min_by_key(|index| self.indexes[*index].members()).unwrap_or(0)
    }

    fn ensure_index(&mut self, label: Option<(&str, &str)>) -> usize {
        if let Some(known) = self.indexes.iter().position(|index| index.is_for(label)) {
            return known;
        }
        let mut index = Index::new(label, &self.hosts);
        for (server, host) in self.hosts.iter().enumerate() {
            index.insert(server, host);
        }
        self.indexes.push(index);
        self.indexes.len() - 1
    }

    pub fn index_at(&self, index: usize) -> &Index {
        &self.indexes[index]
    }
}

fn unschedulable_reason(liveness: Liveness, draining: bool) -> Option<Unschedulable> {
    match liveness {
        Liveness::Lost => Some(Unschedulable::Lost),
        Liveness::AgentAway => Some(Unschedulable::Away),
        Liveness::Unknown => Some(Unschedulable::Unknown),
        Liveness::Alive => draining.then_some(Unschedulable::Draining),
    }
}

/// A number that looks random and is always the same for the same two (splitmix64, Steele and others, 2014).
fn splitmix64(seed: u64, index: usize) -> u64 {
    let mut mixed = seed.wrapping_add((index as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15));
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    mixed ^ (mixed >> 31)
}
