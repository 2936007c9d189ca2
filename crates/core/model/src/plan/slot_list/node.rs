//! One level of the tree behind a [`super::SlotList`].

use crate::cluster::visits;
use std::{slice, sync::Arc};

/// A numbered part of a list, which clones of the list share until one of them changes it. It is never empty.
#[derive(Clone)]
pub struct Node<C> {
    pub number: u32,
    /// The number of the list's entries in this part.
    pub len: usize,
    pub children: Arc<Vec<C>>,
}

impl<C: Clone> Node<C> {
    pub fn unshare(&mut self) -> &mut Vec<C> {
        if Arc::strong_count(&self.children) > 1 {
            visits::add(self.children.len());
        }
        Arc::make_mut(&mut self.children)
    }
}

/// Returns the children of the node with this number.
pub fn children<C>(nodes: &[Node<C>], number: u32) -> &[C] {
    nodes.binary_search_by_key(&number, |node| node.number).map_or(&[], |at| nodes[at].children.as_slice())
}

/// Changes the children of a node, which is added or removed as needed. `change` returns by how many entries the list has grown,
/// and so does this function.
pub fn edit<C: Clone>(nodes: &mut Vec<Node<C>>, number: u32, change: impl FnOnce(&mut Vec<C>) -> isize) -> isize {
    let at = nodes.binary_search_by_key(&number, |node| node.number).unwrap_or_else(|at| {
        nodes.insert(at, Node { number, len: 0, children: Arc::new(Vec::with_capacity(1)) });
        at
    });
    let growth = change(nodes[at].unshare());
    match nodes[at].len.saturating_add_signed(growth) {
        0 => drop(nodes.remove(at)),
        len => nodes[at].len = len,
    }
    growth
}

/// Returns the position of the node that has the entry at `index`, and the entry's index within that node.
pub fn locate<C>(nodes: &[Node<C>], mut index: usize) -> Option<(usize, usize)> {
    for (at, node) in nodes.iter().enumerate() {
        if index < node.len {
            return Some((at, index));
        }
        index -= node.len;
    }
    None
}

/// Pairs the runs of items that have the same key in two sorted lists. A key that one list lacks has an empty run there.
pub fn runs<'a, C>(mut old: &'a [C], mut new: &'a [C], key: fn(&C) -> u32) -> impl Iterator<Item = (u32, &'a [C], &'a [C])> {
    std::iter::from_fn(move || {
        let next = old.first().into_iter().chain(new.first()).map(key).min()?;
        let split = |list: &'a [C]| list.split_at(list.iter().take_while(|one| key(one) == next).count());
        let (before, after) = (split(old), split(new));
        (old, new) = (before.1, after.1);
        Some((next, before.0, after.0))
    })
}

/// Returns the number, and the old and the new children, of each node that the two levels do not share.
pub fn unshared<'a, C>(old: &'a [Node<C>], new: &'a [Node<C>]) -> impl Iterator<Item = (u32, &'a [C], &'a [C])> {
    let all = runs(old, new, |node| node.number).map(|(number, old, new)| (number, children(old, number), children(new, number)));
    all.filter(|(_, old, new)| !std::ptr::eq(*old, *new))
}

impl<'a, C> IntoIterator for &'a Node<C> {
    type Item = &'a C;
    type IntoIter = slice::Iter<'a, C>;

    fn into_iter(self) -> Self::IntoIter {
        self.children.iter()
    }
}

impl<'a, C: Clone> IntoIterator for &'a mut Node<C> {
    type Item = &'a mut C;
    type IntoIter = slice::IterMut<'a, C>;

    fn into_iter(self) -> Self::IntoIter {
        self.unshare().iter_mut()
    }
}
