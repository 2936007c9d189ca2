//! Finds the differences between two versions of a map or a list.

use imbl::{OrdMap, ordmap::DiffItem};

/// Returns the keys that were added, changed or removed, in order. The parts that the two maps share are not examined.
pub fn changed_keys<'a, K: Ord, V: PartialEq>(old: &'a OrdMap<K, V>, new: &'a OrdMap<K, V>) -> impl Iterator<Item = &'a K> {
    old.diff(new).map(|(DiffItem::Add(key, _) | DiffItem::Remove(key, _) | DiffItem::Update { new: (key, _), .. })| key)
}

/// Returns the items to remove from `old`, and those to add afterwards, to get the items of `new`. The result is correct for any
/// order, and minimal if both lists are sorted by `key`.
pub fn changed_items<'a, T: PartialEq, K: Ord>(old: &'a [T], new: &'a [T], key: impl Fn(&T) -> K) -> (Vec<&'a T>, Vec<&'a T>) {
    let (mut gone, mut fresh, mut new) = (Vec::new(), Vec::new(), new.iter().peekable());
    for before in old {
        fresh.extend(std::iter::from_fn(|| new.next_if(|after| key(after) < key(before))));
        if new.next_if(|after| *after == before).is_none() {
            gone.push(before);
        }
    }
    fresh.extend(new);
    (gone, fresh)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_items_that_differ_are_listed() {
        let (old, new) = ([(1, 'a'), (2, 'b'), (4, 'd'), (5, 'e')], [(2, 'x'), (3, 'c'), (4, 'd'), (6, 'f')]);
        let (gone, fresh) = changed_items(&old, &new, |item| item.0);
        assert_eq!(gone, [&(1, 'a'), &(2, 'b'), &(5, 'e')]);
        assert_eq!(fresh, [&(2, 'x'), &(3, 'c'), &(6, 'f')]);
    }
}
