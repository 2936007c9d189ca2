//! Compares the list with a sorted vector.

use super::*;
use proptest::prelude::*;
use std::collections::BTreeSet;

/// A slot, a rank and a value.
type Entry = (u32, u64, u8);

impl SlotEntry for Entry {
    fn slot(&self) -> u32 {
        self.0
    }

    fn rank(&self) -> u64 {
        self.1
    }
}

/// Slots at the edges of pieces and groups.
const SLOTS: &[u32] = &[0, 1, 2, 63, 64, 65, 4095, 4096, 4160, 100_000, u32::MAX];

fn within(all: &[Entry], slots: impl RangeBounds<u32>) -> Vec<Entry> {
    all.iter().copied().filter(|one| slots.contains(&one.0)).collect()
}

proptest! {
    #[test]
    fn the_list_behaves_like_a_sorted_vector(steps in prop::collection::vec((0..8u8, prop::sample::select(SLOTS), 0..4u64), 0..40)) {
        let (mut list, mut plain) = (SlotList::<Entry>::default(), Vec::<Entry>::new());
        for (action, slot, rank) in steps {
            let (old, old_plain, entry) = (list.clone(), plain.clone(), (slot, rank, action));
            match action {
                0 => {
                    list.retain(|one| one.1 != rank);
                    plain.retain(|one| one.1 != rank);
                }
                1 => {
                    list.set_slot(slot, vec![entry; rank as usize]);
                    plain.retain(|one| one.0 != slot);
                    plain.extend(vec![entry; rank as usize]);
                }
                2 => list.iter_mut().chain(&mut plain).filter(|one| one.0 == slot).for_each(|one| one.2 += 1),
                3 if !plain.is_empty() => {
                    let at = slot as usize % plain.len();
                    (list[at].2, plain[at].2) = (9, 9);
                }
                _ => {
                    list.push(entry);
                    plain.push(entry);
                }
            }
            plain.sort_by_key(|one| (one.0, one.1));
            prop_assert_eq!((&list.to_vec(), &old.to_vec()), (&plain, &old_plain));
            prop_assert_eq!((list.last(), list.is_empty(), list == old), (plain.last(), plain.is_empty(), plain == old_plain));
            prop_assert!((0..=plain.len()).all(|at| list.get(at) == plain.get(at)));
            prop_assert_eq!(list.in_slot(slot), within(&plain, slot..=slot));
            prop_assert_eq!(Vec::from_iter(list.in_slots(64..slot).copied()), within(&plain, 64..slot));
            prop_assert_eq!(Vec::from_iter(list.in_slots(slot..).copied()), within(&plain, slot..));
            let differs = |slot: &u32| within(&plain, slot..=slot) != within(&old_plain, slot..=slot);
            prop_assert!(old.changed_slots(&list).eq(SLOTS.iter().copied().filter(differs)));
        }
    }
}

#[test]
fn a_comparison_visits_only_the_pieces_that_were_changed() {
    let old: SlotList<Entry> = (1..=10_000).map(|slot| (slot, 0, 0)).collect();
    let mut new = old.clone();
    new.retain(|one| one.0 != 70);
    new.set_slot(500, old.in_slot(500).to_vec());
    new.push((9000, 1, 0));
    let before = visits::total();
    assert_eq!(BTreeSet::from_iter(old.changed_slots(&new)), BTreeSet::from([70, 9000]));
    assert_eq!(visits::total() - before, 2 * SLOTS_PER_PIECE as usize);
}
