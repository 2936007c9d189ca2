//! Groups the slots of a job whose instances are in the same states, so that the planner can count them and need not visit them.

use crate::{InstanceId, Name, Timestamp, plan::Placement};
use imbl::{OrdMap, OrdSet};
use std::collections::BTreeMap;

/// What the planner needs to know about an instance that starts, serves or stops without trouble.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InstanceState {
    pub revision: u32,
    pub should_run: bool,
    pub is_serving: bool,
    /// Whether its server is alive and has sent a report.
    pub is_reported: bool,
}

/// What the slots of one class have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SlotClass {
    /// Whether the job's count includes the slots.
    pub is_wanted: bool,
    /// The instances of each slot, oldest first.
    pub instances: Vec<InstanceState>,
}

/// The slots of one class.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClassMembers {
    pub slots: OrdSet<u32>,
    /// For each position in [`SlotClass::instances`], the slots in the order in which that instance was placed.
    pub by_age: Vec<OrdSet<(Timestamp, InstanceId, u32)>>,
}

/// All slots of a job that are wanted or have an instance. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlotClasses {
    pub classes: BTreeMap<SlotClass, ClassMembers>,
    /// For each server, how many slots of all classes have an instance there that should run.
    pub servers: OrdMap<Name, u32>,
    /// The slots that are in no class, and have to be examined one by one.
    pub open: OrdSet<u32>,
}

impl SlotClasses {
    /// Adds a slot with these placements to a class.
    pub fn insert(&mut self, slot: u32, class: SlotClass, own: &[Placement]) {
        let members = self.classes.entry(class).or_default();
        members.slots.insert(slot);
        members.by_age.resize_with(own.len(), OrdSet::new);
        for (order, one) in members.by_age.iter_mut().zip(own) {
            order.insert((one.placed, one.id, slot));
        }
        servers_of(own).for_each(|server| *self.servers.entry(server.clone()).or_default() += 1);
    }

    /// Takes a slot out of its class, and returns whether it had one. `own` are the placements with which it was added.
    pub fn remove(&mut self, slot: u32, own: &[Placement]) -> bool {
        let Some(members) = self.classes.values_mut().find(|members| members.slots.contains(&slot)) else { return false };
        members.slots.remove(&slot);
        for (order, one) in members.by_age.iter_mut().zip(own) {
            order.remove(&(one.placed, one.id, slot));
        }
        self.classes.retain(|_, members| !members.slots.is_empty());
        for server in servers_of(own) {
            match self.servers.get_mut(server) {
                Some(count) if *count > 1 => *count -= 1,
                _ => drop(self.servers.remove(server)),
            }
        }
        true
    }

    /// Returns the slots that have the oldest and the newest instances of each class. A slot may be repeated.
    pub fn samples(&self) -> Vec<u32> {
        let orders = self.classes.values().flat_map(|members| &members.by_age);
        orders.flat_map(|order| [order.get_min(), order.get_max()]).flatten().map(|(.., slot)| *slot).collect()
    }

    /// Returns each class with the number of its slots.
    pub fn sizes(&self) -> impl Iterator<Item = (&SlotClass, u32)> {
        self.classes.iter().map(|(class, members)| (class, u32::try_from(members.slots.len()).unwrap_or(u32::MAX)))
    }
}

impl SlotClass {
    /// Returns the instances that should run.
    pub fn running(&self) -> impl Iterator<Item = &InstanceState> {
        self.instances.iter().filter(|one| one.should_run)
    }
}

/// Returns each server on which a slot has an instance that should run.
fn servers_of(own: &[Placement]) -> impl Iterator<Item = &Name> {
    let running = own.iter().filter(|one| one.wanted == crate::plan::Wanted::Run).map(|one| &one.server);
    let all = running.clone().enumerate();
    all.filter(move |(at, server)| running.clone().take(*at).all(|other| other != *server)).map(|(_, server)| server)
}
