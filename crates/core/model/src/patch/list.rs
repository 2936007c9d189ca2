//! Patches of lists, by element. The lists need not be sorted, and may repeat elements.

use super::{Gap, Patchable};
use serde::{Deserialize, Serialize};
use std::{borrow::Borrow, collections::BTreeMap, net::Ipv4Addr};

/// The splices that turn one list into another, in order. The elements after the last splice are kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct ListPatch<T>(Vec<Splice<T>>);

/// Keeps the next `keep` elements of the old list, and replaces the `remove` elements after them with `insert`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Splice<T> {
    keep: usize,
    remove: usize,
    insert: Vec<T>,
}

impl<T: Clone> ListPatch<T> {
    /// Compares two lists in one pass, and returns `None` if they are equal. The patch is minimal if the elements are unique and
    /// keep their order.
    pub fn between<E: Ord + Borrow<T>>(mut old: &[E], mut new: &[E]) -> Option<Self> {
        let mut splices = Vec::new();
        loop {
            let keep = old.iter().zip(new).take_while(|(old, new)| old == new).count();
            (old, new) = (&old[keep..], &new[keep..]);
            if old.is_empty() && new.is_empty() {
                return (!splices.is_empty()).then_some(Self(splices));
            }
            let (remove, inserted) = nearest_common(old, new).unwrap_or((old.len(), new.len()));
            splices.push(Splice { keep, remove, insert: new[..inserted].iter().map(|one| T::clone(one.borrow())).collect() });
            (old, new) = (&old[remove..], &new[inserted..]);
        }
    }

    /// Returns the patched list.
    pub fn apply(&self, old: Vec<T>) -> Result<Vec<T>, Gap> {
        let mut new = Vec::with_capacity(old.len() + self.0.iter().map(|splice| splice.insert.len()).sum::<usize>());
        let mut old = old.into_iter();
        for splice in &self.0 {
            if splice.keep.saturating_add(splice.remove) > old.len() {
                return Err(Gap::Content);
            }
            new.extend(old.by_ref().take(splice.keep));
            old.by_ref().take(splice.remove).for_each(drop);
            new.extend_from_slice(&splice.insert);
        }
        new.extend(old);
        Ok(new)
    }
}

/// Returns the positions of the common element that is nearest to the start of both lists. Nothing beyond it is read.
fn nearest_common<E: Ord>(old: &[E], new: &[E]) -> Option<(usize, usize)> {
    let (mut in_old, mut in_new) = (BTreeMap::new(), BTreeMap::new());
    for at in 0..old.len().max(new.len()) {
        if let Some(element) = old.get(at) {
            if let Some(found) = in_new.get(element) {
                return Some((at, *found));
            }
            in_old.entry(element).or_insert(at);
        }
        if let Some(element) = new.get(at) {
            if let Some(found) = in_old.get(element) {
                return Some((*found, at));
            }
            in_new.entry(element).or_insert(at);
        }
    }
    None
}

/// A list element that is inserted or removed whole.
trait Element: Ord + Clone {}

impl Element for Ipv4Addr {}
impl Element for ipnet::Ipv4Net {}
impl Element for String {}

impl<T: Element> Patchable for Vec<T> {
    type Patch = ListPatch<T>;

    fn patch_to(&self, new: &Self) -> Option<Self::Patch> {
        ListPatch::between(self, new)
    }

    fn apply_patch(&mut self, patch: &Self::Patch) -> Result<(), Gap> {
        *self = patch.apply(std::mem::take(self))?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*};

    proptest! {
        #[test]
        fn a_patch_always_turns_the_old_list_into_the_new_one(old in vec(0..8u8, 0..20), new in vec(0..8u8, 0..20)) {
            match ListPatch::<u8>::between(&old, &new) {
                Some(patch) => prop_assert_eq!(patch.apply(old), Ok(new)),
                None => prop_assert_eq!(old, new),
            }
        }

        #[test]
        fn an_element_that_keeps_its_order_is_never_sent(present in vec(any::<[bool; 2]>(), 0..60)) {
            let [old, new] = [0, 1].map(|side| (0..present.len()).filter(|at| present[*at][side]).collect::<Vec<_>>());
            let splices = ListPatch::<usize>::between(&old, &new).into_iter().flat_map(|patch| patch.0);
            prop_assert!(splices.flat_map(|splice| splice.insert).all(|sent| !old.contains(&sent)));
        }
    }

    #[test]
    fn a_splice_beyond_the_end_is_a_gap() {
        for (keep, remove) in [(3, 0), (1, 2), (usize::MAX, usize::MAX)] {
            assert_eq!(ListPatch(vec![Splice { keep, remove, insert: vec![0] }]).apply(vec![1, 2]), Err(Gap::Content));
        }
    }
}
