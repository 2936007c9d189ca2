//! Divides a long list of instances among groups of servers, so that a change of one instance concerns only one group.
//!
//! The groups form a binary tree. A server's number determines its path, and so does an instance's slot. A list is halved along
//! the tree for as long as both halves are long and of similar length. Each instance is therefore in exactly one subset, no
//! subset is empty unless the list is, and the result does not depend on the order of the changes.

use api::{ClusterState, cluster::visits, plan::WorkloadId};
use std::collections::{BTreeMap, BTreeSet};

/// The minimum number of slots in a subset. No DNS message has room for more addresses. A port's subset must carry all that one
/// server can forward, because a job's whole traffic may enter through that server.
pub(crate) const MIN_SLOTS: u32 = 4_096;
/// The depth of the tree, whose 1,024 leaves are enough for 16,000 servers.
const MAX_DEPTH: u32 = 10;
/// The minimum number of servers in a group. With more, the load is more even, and a change is sent to more servers.
const MIN_SERVERS: usize = 8;
/// 2³² divided by the golden ratio. Its multiples spread any run of slots evenly over the leaves.
const SLOT_STEP: u32 = 0x9e37_79b9;

/// A node of the tree. The root is 1, and the halves of `n` are `2n` and `2n + 1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Group(u32);

impl Group {
    /// The group of all servers, whose subset is the whole list.
    pub const ALL: Self = Self(1);

    /// Returns a server's group at this depth. Servers with consecutive numbers are in different groups.
    pub fn of_server(number: u16, depth: u32) -> Self {
        Self((1 << depth) | (u32::from(number.reverse_bits()) >> (u16::BITS - depth)))
    }

    /// Returns all groups down to this depth.
    pub fn down_to(depth: u32) -> impl Iterator<Item = Self> {
        (1..2 << depth).map(Self)
    }

    /// Returns the groups that contain this one, from the largest below the root to this one.
    fn path(self) -> impl Iterator<Item = Self> {
        (0..self.0.ilog2()).rev().map(move |up| Self(self.0 >> up))
    }

    fn overlaps(self, other: Self) -> bool {
        let (upper, lower) = (self.0.min(other.0), self.0.max(other.0));
        lower >> (lower.ilog2() - upper.ilog2()) == upper
    }
}

/// Returns the greatest depth at which each group has enough servers, and at least half as many as any other.
pub(crate) fn depth(state: &ClusterState) -> u32 {
    let is_even = |depth: &u32| {
        let mut sizes = vec![0; 1 << depth];
        state.servers.values().for_each(|server| sizes[usize::from(server.number) % (1 << depth)] += 1);
        let largest = sizes.iter().copied().max().unwrap_or(0);
        sizes.iter().all(|size| *size >= MIN_SERVERS && 2 * size >= largest)
    };
    (1..=MAX_DEPTH).take_while(is_even).last().unwrap_or(0)
}

/// The groups whose subsets have changed.
#[derive(Default)]
pub(crate) struct ChangedGroups(BTreeSet<Group>);

impl ChangedGroups {
    pub fn add(&mut self, group: impl Into<Option<Group>>) {
        self.0.extend(group.into());
    }

    pub fn affects(&self, group: Group) -> bool {
        self.0.iter().any(|changed| changed.overlaps(group))
    }
}

/// One slot of a workload.
pub(crate) type SlotKey = (WorkloadId, u32);

fn leaf((workload, slot): &SlotKey) -> Group {
    let offset = workload.name().as_str().bytes().fold(0_u32, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into()));
    Group((1 << MAX_DEPTH) | (slot.wrapping_add(offset).wrapping_mul(SLOT_STEP) >> (u32::BITS - MAX_DEPTH)))
}

/// A value for each of some slots. A subset has all slots, or at least `MIN`.
#[derive(Clone)]
pub(crate) struct Subsets<V, const MIN: u32 = MIN_SLOTS> {
    /// The sorted entries of each leaf that has any.
    leaves: BTreeMap<Group, Vec<(SlotKey, V)>>,
    /// The number of entries in each group below the root.
    sizes: BTreeMap<Group, u32>,
}

impl<V, const MIN: u32> Default for Subsets<V, MIN> {
    fn default() -> Self {
        Self { leaves: BTreeMap::new(), sizes: BTreeMap::new() }
    }
}

impl<V: PartialEq, const MIN: u32> Subsets<V, MIN> {
    pub fn is_empty(&self) -> bool {
        self.leaves.is_empty()
    }

    /// Returns one of the values. The choice depends only on the content.
    pub fn any(&self) -> Option<&V> {
        Some(&self.leaves.values().next()?.first()?.1)
    }

    pub fn get(&self, key: &SlotKey) -> Option<&V> {
        let entries = self.leaves.get(&leaf(key))?;
        Some(&entries[entries.binary_search_by(|(other, _)| other.cmp(key)).ok()?].1)
    }

    /// Sets or removes a slot's value. If that is a change, returns the group in which subsets differ.
    pub fn set(&mut self, key: &SlotKey, value: Option<V>) -> Option<Group> {
        if self.get(key) == value.as_ref() {
            return None;
        }
        let (leaf, added) = (leaf(key), u32::from(value.is_some()));
        let (before, entries) = (self.group_for(leaf), self.leaves.entry(leaf).or_default());
        let found = entries.binary_search_by(|(other, _)| other.cmp(key));
        let (Ok(at) | Err(at)) = found;
        entries.splice(at..at + usize::from(found.is_ok()), value.map(|value| (key.clone(), value)));
        if entries.is_empty() {
            self.leaves.remove(&leaf);
        }
        for group in leaf.path() {
            let size = self.sizes.entry(group).or_default();
            *size = *size + added - u32::from(found.is_ok());
        }
        // A subset may have been halved, or merged with its other half.
        Some(before.min(self.group_for(leaf)))
    }

    /// Returns the group whose subset the servers of `own` get. It is `own` or contains it.
    pub fn group_for(&self, own: Group) -> Group {
        let is_halved = |half: &Group| {
            let [one, other] = [*half, Group(half.0 ^ 1)].map(|group| self.sizes.get(&group).copied().unwrap_or(0));
            // Both halves get as much traffic, so a much shorter one would be overloaded.
            one.min(other) >= MIN && 3 * one.min(other) >= 2 * one.max(other)
        };
        own.path().take_while(is_halved).last().unwrap_or(Group::ALL)
    }

    /// Returns the subset for the servers of a group, ordered by workload and slot.
    pub fn subset(&self, own: Group) -> impl Iterator<Item = &(SlotKey, V)> {
        let Group(node) = self.group_for(own);
        let below = MAX_DEPTH - node.ilog2();
        let mut all: Vec<_> =
            self.leaves.range(Group(node << below)..Group((node + 1) << below)).flat_map(|(_, own)| own).collect();
        all.sort_unstable_by(|one, other| one.0.cmp(&other.0));
        visits::add(all.len());
        all.into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*};

    proptest! {
        #[test]
        fn subsets_always_cover_the_list_and_differ_only_in_the_reported_group(steps in vec((0..40u32, prop::option::weighted(0.7, 0..2u8)), 0..60)) {
            let (mut list, mut expected) = (Subsets::<u8, 2>::default(), BTreeMap::new());
            let groups: Vec<Group> = (0..4).map(|number| Group::of_server(number, 2)).collect();
            for (slot, value) in steps {
                let (key, before, mut changed) = ((WorkloadId::Job("web".parse().unwrap()), slot), list.clone(), ChangedGroups::default());
                changed.add(list.set(&key, value));
                expected.remove(&key);
                expected.extend(value.map(|value| (key, value)));
                for group in &groups {
                    prop_assert!(changed.affects(*group) || before.subset(*group).eq(list.subset(*group)));
                    prop_assert!(list.subset(*group).count() >= expected.len().min(2));
                }
                prop_assert_eq!(&groups.iter().flat_map(|group| list.subset(*group)).cloned().collect::<BTreeMap<_, _>>(), &expected);
            }
        }
    }
}
