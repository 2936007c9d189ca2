//! A persistent list of a job's entries, ordered by slot.
//!
//! The list is a tree of two levels: groups of 64 pieces, and pieces of 64 slots. The largest job has 25 groups. A change copies
//! one group and one piece, and a comparison skips those that two lists share. `imbl::OrdMap` does not fit, because it has neither
//! positions nor a mutable iterator.

mod node;
#[cfg(test)]
mod tests;
mod view;

pub use view::SlotView;

use super::SLOTS_PER_PIECE;
use crate::cluster::visits;
use node::{Node, edit, locate};
use serde::{Deserialize, Serialize};
use std::{
    fmt,
    ops::{Index, IndexMut, RangeBounds},
};
use view::{Counted, SlotIter, SlotIterMut, positions};

const PIECES_PER_GROUP: u32 = 64;

type Group<T> = Node<Node<T>>;

/// An entry of a [`SlotList`]. Its slot must not change while it is in the list.
pub trait SlotEntry: Clone + PartialEq {
    fn slot(&self) -> u32;
    /// Returns the key that orders the entries of one slot.
    fn rank(&self) -> u64;
}

/// Entries in the order of their slots, and within a slot of their ranks. Cheap to clone, and to compare with an edited clone.
#[derive(Clone)]
pub struct SlotList<T> {
    groups: Vec<Group<T>>,
}

impl<T: SlotEntry> SlotList<T> {
    pub const fn new() -> Self {
        Self { groups: Vec::new() }
    }

    pub fn view(&self) -> SlotView<'_, T> {
        self.into()
    }

    pub fn len(&self) -> usize {
        self.view().len()
    }

    pub fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub fn iter(&self) -> SlotIter<'_, T> {
        self.view().iter()
    }

    /// Returns the entries for editing. Each shared piece that the iterator reaches is copied.
    pub fn iter_mut(&mut self) -> SlotIterMut<'_, T> {
        Counted { left: self.len(), entries: self.groups.iter_mut().flatten().flatten() }
    }

    pub fn first(&self) -> Option<&T> {
        self.view().first()
    }

    pub fn last(&self) -> Option<&T> {
        self.view().last()
    }

    pub fn to_vec(&self) -> Vec<T> {
        self.iter().cloned().collect()
    }

    pub fn get(&self, index: usize) -> Option<&T> {
        let (group, piece, at) = self.path(index)?;
        self.groups[group].children[piece].children.get(at)
    }

    pub fn in_slot(&self, slot: u32) -> &[T] {
        self.view().in_slot(slot)
    }

    pub fn in_slots(&self, slots: impl RangeBounds<u32>) -> impl DoubleEndedIterator<Item = &T> + Clone {
        self.view().in_slots(slots)
    }

    /// Returns the slots whose entries differ in `new`, in order.
    pub fn changed_slots<'a>(&'a self, new: &'a Self) -> impl Iterator<Item = u32> {
        self.view().changed_slots(new.view())
    }

    /// Adds an entry to its slot. The entries of later slots get new indices.
    pub fn push(&mut self, entry: T) {
        visits::add(1);
        self.edit_piece(entry.slot() / SLOTS_PER_PIECE, |piece| {
            piece.insert(piece.partition_point(|one| (one.slot(), one.rank()) <= (entry.slot(), entry.rank())), entry);
        });
    }

    /// Replaces the entries of a slot. If they are the same, the piece stays shared.
    pub fn set_slot(&mut self, slot: u32, entries: Vec<T>) {
        if self.in_slot(slot) != entries.as_slice() {
            self.edit_piece(slot / SLOTS_PER_PIECE, |piece| drop(piece.drain(positions(piece, slot, slot, T::slot))));
            self.extend(entries);
        }
    }

    /// Removes the entries that `keep` rejects. The pieces that lose none stay shared.
    pub fn retain(&mut self, mut keep: impl FnMut(&T) -> bool) {
        let mut verdicts = Vec::new();
        for piece in self.groups.clone().iter().flatten() {
            visits::add(piece.len);
            verdicts.clear();
            verdicts.extend(piece.children.iter().map(&mut keep));
            if verdicts.contains(&false) {
                let mut verdicts = verdicts.iter();
                self.edit_piece(piece.number, |entries| entries.retain(|_| verdicts.next() == Some(&true)));
            }
        }
    }

    pub fn clear(&mut self) {
        self.groups.clear();
    }

    /// Makes one piece equal to that of `source`.
    pub(super) fn copy_piece(&mut self, number: u32, source: &Self) {
        let entries = source.view().piece(number);
        visits::add(entries.len());
        if self.view().piece(number) != entries {
            self.edit_piece(number, |piece| *piece = entries.to_vec());
        }
    }

    fn edit_piece(&mut self, number: u32, change: impl FnOnce(&mut Vec<T>)) {
        edit(&mut self.groups, number / PIECES_PER_GROUP, |pieces| {
            edit(pieces, number, |entries| {
                let before = entries.len();
                change(entries);
                entries.len() as isize - before as isize
            })
        });
    }

    /// Returns the positions of an entry's group and piece, and its own in the piece.
    fn path(&self, index: usize) -> Option<(usize, usize, usize)> {
        visits::add(1);
        let (group, index) = locate(&self.groups, index)?;
        locate(&self.groups[group].children, index).map(|(piece, at)| (group, piece, at))
    }
}

impl<T> Default for SlotList<T> {
    fn default() -> Self {
        Self { groups: Vec::new() }
    }
}

impl<T: SlotEntry> PartialEq for SlotList<T> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.changed_slots(other).next().is_none()
    }
}

impl<T: SlotEntry + Eq> Eq for SlotList<T> {}

impl<T: SlotEntry + fmt::Debug> fmt::Debug for SlotList<T> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_list().entries(self).finish()
    }
}

impl<T: SlotEntry> Index<usize> for SlotList<T> {
    type Output = T;

    fn index(&self, index: usize) -> &T {
        self.get(index).unwrap_or_else(|| panic!("the list has no entry {index}"))
    }
}

impl<T: SlotEntry> IndexMut<usize> for SlotList<T> {
    fn index_mut(&mut self, index: usize) -> &mut T {
        let (group, piece, at) = self.path(index).unwrap_or_else(|| panic!("the list has no entry {index}"));
        &mut self.groups[group].unshare()[piece].unshare()[at]
    }
}

impl<T: SlotEntry> Extend<T> for SlotList<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, entries: I) {
        entries.into_iter().for_each(|entry| self.push(entry));
    }
}

impl<T: SlotEntry> FromIterator<T> for SlotList<T> {
    fn from_iter<I: IntoIterator<Item = T>>(entries: I) -> Self {
        let mut list = Self::default();
        list.extend(entries);
        list
    }
}

impl<T: SlotEntry> From<Vec<T>> for SlotList<T> {
    fn from(entries: Vec<T>) -> Self {
        entries.into_iter().collect()
    }
}

impl<T: SlotEntry> IntoIterator for SlotList<T> {
    type Item = T;
    type IntoIter = std::vec::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        Vec::into_iter(self.to_vec())
    }
}

impl<'a, T: SlotEntry> IntoIterator for &'a SlotList<T> {
    type Item = &'a T;
    type IntoIter = SlotIter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, T: SlotEntry> IntoIterator for &'a mut SlotList<T> {
    type Item = &'a mut T;
    type IntoIter = SlotIterMut<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}

impl<T: SlotEntry + Serialize> Serialize for SlotList<T> {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self)
    }
}

impl<'de, T: SlotEntry + Deserialize<'de>> Deserialize<'de> for SlotList<T> {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::<T>::deserialize(deserializer).map(Self::from)
    }
}
