//! The placements on one server, with the totals that the scheduler needs.

use super::Placed;
use crate::{Bytes, Cpu, InstanceId, cluster::visits};
use imbl::OrdMap;
use std::{collections::BTreeMap, net::Ipv4Addr, sync::Arc};

/// The instances that the plan has on one server, including those that drain or stop.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerPlacements {
    instances: OrdMap<InstanceId, Arc<Placed>>,
    memory: u128,
    cpu: u64,
    addresses: BTreeMap<u32, u64>,
}

impl ServerPlacements {
    /// Returns the instances in the order of their ids.
    pub fn instances(&self) -> impl Iterator<Item = &Arc<Placed>> {
        self.instances.values().inspect(|_| visits::add(1))
    }

    pub fn get(&self, id: InstanceId) -> Option<&Arc<Placed>> {
        visits::add(1);
        self.instances.get(&id)
    }

    pub fn count(&self) -> u32 {
        u32::try_from(self.instances.len()).unwrap_or(u32::MAX)
    }

    /// Returns the memory and CPU that the instances reserve together.
    pub fn reserved(&self) -> (Bytes, Cpu) {
        (Bytes(u64::try_from(self.memory).unwrap_or(u64::MAX)), Cpu(u32::try_from(self.cpu).unwrap_or(u32::MAX)))
    }

    /// Returns the addresses in use as blocks of 64. Bit `b` of block `n` stands for the address `64 * n + b`.
    pub fn address_blocks(&self) -> impl Iterator<Item = (u32, u64)> {
        self.addresses.iter().map(|(block, bits)| (*block, *bits))
    }

    /// Adds an instance whose id is not on this server yet.
    pub(super) fn insert(&mut self, placed: Arc<Placed>) {
        self.memory += u128::from(placed.memory.0);
        self.cpu += u64::from(placed.cpu.0);
        let (block, bit) = address_bit(placed.placement.address);
        *self.addresses.entry(block).or_default() |= bit;
        self.instances.insert(placed.placement.id, placed);
    }

    pub(super) fn remove(&mut self, id: InstanceId) -> Option<Arc<Placed>> {
        // A transaction may give two instances one address between two of its steps.
        let are_unique = self.addresses.values().map(|bits| bits.count_ones()).sum::<u32>() == self.count();
        let placed = self.instances.remove(&id)?;
        self.memory -= u128::from(placed.memory.0);
        self.cpu -= u64::from(placed.cpu.0);
        if are_unique || self.instances().all(|other| other.placement.address != placed.placement.address) {
            let (block, bit) = address_bit(placed.placement.address);
            let rest = self.addresses.remove(&block).unwrap_or(0) & !bit;
            self.addresses.extend((rest != 0).then_some((block, rest)));
        }
        Some(placed)
    }
}

fn address_bit(address: Ipv4Addr) -> (u32, u64) {
    (u32::from(address) / 64, 1 << (u32::from(address) % 64))
}
