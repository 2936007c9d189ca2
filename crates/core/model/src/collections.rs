//! Sorting and collecting that compile to little code.
//!
//! The standard library's stable sort is compiled again for each closure, and `collect` into a `BTreeMap` contains one for each
//! iterator. The crates that are optimised for speed use those directly. All others use these traits.

use std::cmp::Ordering;

/// Stable sorts of a slice, which all share one instance of the sorting code.
pub trait Order<T> {
    /// Like `sort_by`.
    fn order_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Like `sort_by_cached_key`.
    fn order_by_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K);
}

impl<T> Order<T> for [T] {
    fn order_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let swaps = sorting_swaps(self.len(), &mut |a, b| compare(&self[a], &self[b]));
        apply(self, &swaps);
    }

    fn order_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        let mut keys = Vec::with_capacity(self.len());
        for item in &*self {
            keys.push(key(item));
        }
        apply(self, &sorting_swaps(keys.len(), &mut |a, b| keys[a].cmp(&keys[b])));
    }
}

fn apply<T>(items: &mut [T], swaps: &[(usize, usize)]) {
    for (a, b) in swaps {
        items.swap(*a, *b);
    }
}

/// Returns the swaps that sort `length` items. `compare` gets the indices that two items have before any swap.
fn sorting_swaps(length: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<(usize, usize)> {
    let mut sources: Vec<usize> = (0..length).collect();
    sources.sort_by(|a, b| compare(*a, *b));
    let mut swaps = Vec::new();
    for start in 0..length {
        // Follow the cycle of the permutation that contains `start`, and mark its positions as done.
        let mut at = start;
        while sources[at] != start && sources[at] != at {
            let source = std::mem::replace(&mut sources[at], at);
            swaps.push((at, source));
            at = source;
        }
        sources[at] = at;
    }
    swaps
}

/// Collects pairs into a map by inserting them.
pub trait CollectMap: Iterator + Sized {
    /// Like `collect`. Of several pairs with one key, the last gives the value.
    fn collect_map<M: Default + Extend<Self::Item>>(self) -> M {
        let mut map = M::default();
        map.extend(self);
        map
    }
}

impl<K, V, I: Iterator<Item = (K, V)>> CollectMap for I {}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #[test]
        fn the_results_are_those_of_the_standard_library(pairs in prop::collection::vec((0..8u8, any::<u16>()), 0..60)) {
            let (mut expected, mut by_key, mut by_order) = (pairs.clone(), pairs.clone(), pairs.clone());
            expected.sort_by_key(|pair| pair.0);
            by_key.order_by_key(|pair| pair.0);
            by_order.order_by(|a, b| a.0.cmp(&b.0));
            prop_assert_eq!((&by_key, &by_order), (&expected, &expected));
            prop_assert_eq!(pairs.iter().copied().collect_map::<BTreeMap<_, _>>(), BTreeMap::from_iter(pairs));
        }
    }
}
