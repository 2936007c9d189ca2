//! The agent's pods, with the set of those that a report has to examine.
//!
//! *Invariant:* every mutable access marks a pod as unsettled, so the entry of a settled pod in the last report is current.

use crate::pod::Pod;
use model::InstanceId;
use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    ops::Deref,
};

/// All pods by id.
#[derive(Default)]
pub struct Pods {
    all: BTreeMap<InstanceId, Pod>,
    /// The pods whose entries the next report computes again: those that were changed or removed since the last report, and
    /// those whose entries also depend on a timer, a volume or a service check.
    unsettled: BTreeSet<InstanceId>,
    version: u64,
}

impl Deref for Pods {
    type Target = BTreeMap<InstanceId, Pod>;

    fn deref(&self) -> &Self::Target {
        &self.all
    }
}

impl Pods {
    pub fn get_mut(&mut self, id: &InstanceId) -> Option<&mut Pod> {
        self.unsettle([*id]);
        self.all.get_mut(id)
    }

    pub fn entry(&mut self, id: InstanceId) -> Entry<'_, InstanceId, Pod> {
        self.unsettle([id]);
        self.all.entry(id)
    }

    pub fn insert(&mut self, id: InstanceId, pod: Pod) {
        self.unsettle([id]);
        self.all.insert(id, pod);
    }

    pub fn remove(&mut self, id: &InstanceId) {
        self.unsettle([*id]);
        self.all.remove(id);
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut Pod> {
        self.unsettle_all();
        self.all.values_mut()
    }

    /// Marks pods whose inputs, such as their assignment, have changed.
    pub fn unsettle(&mut self, ids: impl IntoIterator<Item = InstanceId>) {
        for id in ids {
            self.unsettled.insert(id);
            self.version += 1;
        }
    }

    pub fn unsettle_all(&mut self) {
        self.unsettle(Vec::from_iter(self.all.keys().copied()));
    }

    /// Leaves a pod out of the next reports' work, until it is changed.
    pub fn settle(&mut self, id: InstanceId) {
        self.unsettled.remove(&id);
    }

    /// Returns the ids of the unsettled pods, including removed ones.
    pub fn unsettled_ids(&self) -> Vec<InstanceId> {
        self.unsettled.iter().copied().collect()
    }

    /// Returns the unsettled pods. They include every pod that has something to do.
    pub fn unsettled(&self) -> impl Iterator<Item = (&InstanceId, &Pod)> {
        self.unsettled.iter().filter_map(|id| self.all.get_key_value(id))
    }

    /// Returns a number that grows whenever a pod or its assignment may have changed.
    pub const fn version(&self) -> u64 {
        self.version
    }
}
