//! An index from addresses to their names, which follows the changes between name tables.

use imbl::{OrdMap, ordmap::DiffItem};
use model::assignment::NameTable;
use std::{cmp::Reverse, collections::HashMap, net::Ipv4Addr, sync::Arc};

/// How many addresses are searched to realign two lists after a difference. It affects only the speed.
const LOOKAHEAD: usize = 64;

/// The number of times that each name lists each address. It is cloned in constant time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReverseIndex(OrdMap<(Ipv4Addr, Arc<str>), i32>);

impl ReverseIndex {
    /// Indexes a whole table.
    pub fn new(table: &NameTable) -> Self {
        Self::default().updated(&NameTable::default(), table)
    }

    /// Returns the index of `new`, given that this is the index of `old`. The parts that the tables share are not visited.
    pub fn updated(&self, old: &NameTable, new: &NameTable) -> Self {
        let mut index = self.clone();
        for change in old.names.diff(&new.names) {
            match change {
                DiffItem::Add(name, added) => index.count(name, added.iter().map(|address| (*address, 1))),
                DiffItem::Remove(name, removed) => index.count(name, removed.iter().map(|address| (*address, -1))),
                DiffItem::Update { old: (name, old), new: (_, new) } => index.count(name, difference(old, new)),
            }
        }
        index
    }

    fn count(&mut self, name: &str, changes: impl IntoIterator<Item = (Ipv4Addr, i32)>) {
        let name: Arc<str> = name.into();
        for (address, change) in changes {
            let key = (address, Arc::clone(&name));
            match self.0.get(&key).unwrap_or(&0) + change {
                0 => self.0.remove(&key),
                count => self.0.insert(key, count),
            };
        }
    }

    /// Returns the most specific name of an address, with that name's addresses. It is the one with the fewest addresses, and
    /// among those the longest, so `web-3.web` rather than `web`.
    pub fn find<'a>(&self, table: &'a NameTable, address: Ipv4Addr) -> Option<(&'a String, &'a Vec<Ipv4Addr>)> {
        let own = self.0.range((address, Arc::<str>::default())..).take_while(|((other, _), _)| *other == address);
        let entries = own.filter_map(|((_, name), _)| table.names.get_key_value(&**name));
        entries.min_by_key(|(name, addresses)| (addresses.len(), Reverse(name.len())))
    }
}

/// Returns by how much the count of each address has changed between two lists. Runs that they share are only compared.
fn difference(mut old: &[Ipv4Addr], mut new: &[Ipv4Addr]) -> HashMap<Ipv4Addr, i32> {
    let mut changes = HashMap::new();
    let find_first = |of: &[Ipv4Addr], list: &[Ipv4Addr]| list.iter().take(LOOKAHEAD).position(|one| Some(one) == of.first());
    while !old.is_empty() || !new.is_empty() {
        let same = old.iter().zip(new).take_while(|(old, new)| old == new).count();
        (old, new) = (&old[same..], &new[same..]);
        let (removed, added) = match (find_first(new, old), find_first(old, new)) {
            (Some(removed), _) => (removed, 0),
            (None, Some(added)) => (0, added),
            (None, None) => (old.len().min(1), new.len().min(1)),
        };
        old[..removed].iter().for_each(|address| *changes.entry(*address).or_default() -= 1);
        new[..added].iter().for_each(|address| *changes.entry(*address).or_default() += 1);
        (old, new) = (&old[removed..], &new[added..]);
    }
    changes.retain(|_, change| *change != 0);
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, option, prelude::*};

    #[test]
    fn only_the_changed_addresses_of_a_long_list_are_indexed_again() {
        let old: Vec<Ipv4Addr> = (1..=100_000).map(Ipv4Addr::from_bits).collect();
        let mut new = old.clone();
        let removed = new.remove(7);
        new.insert(90_000, Ipv4Addr::BROADCAST);
        assert_eq!(difference(&old, &new), HashMap::from([(removed, -1), (Ipv4Addr::BROADCAST, 1)]));
    }

    proptest! {
        #[test]
        fn an_updated_index_agrees_with_a_search(edits in vec(("[ab]{1,2}", option::of(vec(0..8_u32, 0..8))), 0..16)) {
            let (mut table, mut index) = (NameTable::default(), ReverseIndex::default());
            for (name, addresses) in edits {
                let old = table.clone();
                match addresses {
                    Some(addresses) => table.names.insert(name, addresses.into_iter().map(Ipv4Addr::from_bits).collect()),
                    None => table.names.remove(&name),
                };
                index = index.updated(&old, &table);
            }
            prop_assert_eq!(&index, &ReverseIndex::new(&table));
            for address in (0..8).map(Ipv4Addr::from_bits) {
                let names = table.names.iter().filter(|(_, all)| all.contains(&address));
                prop_assert_eq!(index.find(&table, address), names.min_by_key(|(name, all)| (all.len(), Reverse(name.len()))));
            }
        }
    }
}
