//! Reads a [`SlotList`].

use super::{
    Group, PIECES_PER_GROUP, SLOTS_PER_PIECE, SlotEntry, SlotList,
    node::{children, runs, unshared},
};
use crate::cluster::visits;
use std::{
    iter::{Chain, Flatten},
    ops::{Bound, Range, RangeBounds},
    slice,
};

/// A borrowed [`SlotList`], or a slice in slot order, such as the one placement of a container.
pub struct SlotView<'a, T> {
    groups: &'a [Group<T>],
    slice: &'a [T],
}

impl<'a, T: SlotEntry> SlotView<'a, T> {
    pub fn len(self) -> usize {
        self.slice.len() + self.groups.iter().map(|group| group.len).sum::<usize>()
    }

    pub const fn is_empty(self) -> bool {
        self.groups.is_empty() && self.slice.is_empty()
    }

    pub fn iter(self) -> SlotIter<'a, T> {
        Counted { left: self.len(), entries: self.groups.iter().flatten().flatten().chain(self.slice) }
    }

    pub fn first(self) -> Option<&'a T> {
        self.iter().next()
    }

    pub fn last(self) -> Option<&'a T> {
        self.iter().next_back()
    }

    pub fn in_slot(self, slot: u32) -> &'a [T] {
        let near = if self.groups.is_empty() { self.slice } else { self.piece(slot / SLOTS_PER_PIECE) };
        let own = &near[positions(near, slot, slot, T::slot)];
        visits::add(own.len().max(1));
        own
    }

    pub fn in_slots<R: RangeBounds<u32>>(self, slots: R) -> impl DoubleEndedIterator<Item = &'a T> + Clone + use<'a, T, R> {
        let bound = |bound: Bound<&u32>, step, open| match bound {
            Bound::Included(slot) => Some(*slot),
            Bound::Excluded(slot) => slot.checked_add_signed(step),
            Bound::Unbounded => Some(open),
        };
        let (first, last) = bound(slots.start_bound(), 1, 0).zip(bound(slots.end_bound(), -1, u32::MAX)).unwrap_or((1, 0));
        let (from, to) = (first / SLOTS_PER_PIECE, last / SLOTS_PER_PIECE);
        let pieces =
            self.groups.iter().flat_map(move |group| &group.children[positions(&group.children, from, to, |one| one.number)]);
        let lists = pieces.map(|piece| piece.children.as_slice()).chain([self.slice]);
        lists.flat_map(move |list| &list[positions(list, first, last, T::slot)]).inspect(|_| visits::add(1))
    }

    /// Returns the slots whose entries differ in `new`, in order. Both views must be of lists, or both of slices.
    pub fn changed_slots(self, new: Self) -> impl Iterator<Item = u32> {
        let pieces = unshared(self.groups, new.groups).flat_map(|(_, old, new)| unshared(old, new));
        let slots = pieces.chain([(0, self.slice, new.slice)]).flat_map(|(_, old, new)| runs(old, new, T::slot));
        slots.inspect(|_| visits::add(1)).filter(|(_, old, new)| old != new).map(|(slot, ..)| slot)
    }

    pub(in crate::plan) fn piece(self, number: u32) -> &'a [T] {
        children(children(self.groups, number / PIECES_PER_GROUP), number)
    }
}

/// Returns the positions of the items of a sorted list whose keys are from `first` to `last`.
pub(super) fn positions<C>(list: &[C], first: u32, last: u32, key: impl Fn(&C) -> u32) -> Range<usize> {
    let start = list.partition_point(|one| key(one) < first);
    start..list.partition_point(|one| key(one) <= last).max(start)
}

impl<T> Clone for SlotView<'_, T> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T> Copy for SlotView<'_, T> {}

impl<T> Default for SlotView<'_, T> {
    fn default() -> Self {
        Self { groups: &[], slice: &[] }
    }
}

impl<'a, T> From<&'a [T]> for SlotView<'a, T> {
    fn from(slice: &'a [T]) -> Self {
        Self { groups: &[], slice }
    }
}

impl<'a, T> From<&'a SlotList<T>> for SlotView<'a, T> {
    fn from(list: &'a SlotList<T>) -> Self {
        Self { groups: &list.groups, slice: &[] }
    }
}

impl<'a, T: SlotEntry> IntoIterator for SlotView<'a, T> {
    type Item = &'a T;
    type IntoIter = SlotIter<'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

pub type SlotIter<'a, T> = Counted<Chain<Flatten<Flatten<slice::Iter<'a, Group<T>>>>, slice::Iter<'a, T>>>;
pub type SlotIterMut<'a, T> = Counted<Flatten<Flatten<slice::IterMut<'a, Group<T>>>>>;

/// An iterator that counts each entry as a visit.
#[derive(Clone)]
pub struct Counted<I> {
    pub(super) entries: I,
    pub(super) left: usize,
}

impl<I: Iterator> Iterator for Counted<I> {
    type Item = I::Item;

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        visits::add(1);
        self.entries.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl<I: DoubleEndedIterator> DoubleEndedIterator for Counted<I> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        visits::add(1);
        self.entries.next_back()
    }
}

impl<I: Iterator> ExactSizeIterator for Counted<I> {}
