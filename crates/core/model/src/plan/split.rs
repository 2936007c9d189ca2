//! Splits a job's plan into a header and pieces, and assembles it again.

use super::{Completed, Home, JobPlan, PlanPiece, ReadyInstance, SLOTS_PER_PIECE, SlotFailures, SlotList, Waiting};
use crate::{cluster::visits, collections::Order as _};
use std::collections::BTreeMap;

/// Pieces of one plan by their number. An empty piece stands for one that is deleted.
pub type PlanPieces = BTreeMap<u32, PlanPiece>;

/// An entry of one of a plan's plain lists.
trait Entry: Clone + PartialEq {
    /// Returns the number of the piece that holds the entry.
    fn piece(&self) -> u32;
    /// Returns the key by which the list is sorted.
    fn rank(&self) -> u64;
    fn list(plan: &mut JobPlan) -> &mut Vec<Self>;
}

macro_rules! lists {
    ($($list:ident: $type:ty, by |$entry:ident| $rank:expr;)*) => {
        $(impl Entry for $type {
            fn piece(&self) -> u32 {
                self.slot / SLOTS_PER_PIECE
            }

            fn rank(&self) -> u64 {
                let $entry = self;
                $rank
            }

            fn list(plan: &mut JobPlan) -> &mut Vec<Self> {
                &mut plan.$list
            }
        })*

        impl JobPlan {
            /// Puts the lists in the order in which they are read from the store: ready instances by id, and the others by slot.
            pub fn sort(&mut self) {
                $(sort(&mut self.$list);)*
            }

            /// Whether any list has an entry.
            pub fn has_entries(&self) -> bool {
                !self.placements.is_empty() $(|| !self.$list.is_empty())*
            }

            /// Returns the plan without its lists.
            pub fn header(&self) -> Self {
                Self {
                    placements: SlotList::default(),
                    $($list: Vec::new(),)*
                    rollout: self.rollout.clone(),
                    last_failure: self.last_failure.clone(),
                    task: self.task.clone(),
                    hold: self.hold.clone(),
                    kept_revision: self.kept_revision,
                    first_available: self.first_available,
                    addresses: self.addresses.clone(),
                }
            }

            /// Returns the pieces of this plan that differ from those of `old`. Unsorted lists may add unchanged pieces.
            pub fn changed_pieces(&self, old: &Self) -> PlanPieces {
                let mut pieces = PlanPieces::new();
                $(mark_changed(&old.$list, &self.$list, &mut pieces);)*
                for slot in old.placements.changed_slots(&self.placements) {
                    pieces.entry(slot / SLOTS_PER_PIECE).or_default();
                }
                pieces.iter_mut().for_each(|(number, piece)| piece.0.placements.copy_piece(*number, &self.placements));
                $(fill(&self.$list, &mut pieces);)*
                pieces
            }

            /// Returns this plan with another header, and with these pieces replaced.
            pub fn with_pieces(&self, header: &Self, mut pieces: PlanPieces) -> Self {
                let mut placements = self.placements.clone();
                pieces.iter().for_each(|(number, piece)| placements.copy_piece(*number, &piece.0.placements));
                Self { placements, $($list: replace(&self.$list, &mut pieces),)* ..header.header() }
            }
        }
    };
}

lists! {
    waiting: Waiting, by |entry| entry.slot.into();
    failures: SlotFailures, by |entry| entry.slot.into();
    homes: Home, by |entry| entry.slot.into();
    completed: Completed, by |entry| entry.slot.into();
    ready: ReadyInstance, by |entry| entry.id.0;
}

fn sort<T: Entry>(list: &mut [T]) {
    // Sorting allocates a buffer even for a list that is in order.
    if !list.is_sorted_by_key(T::rank) {
        list.order_by_key(T::rank);
    }
}

/// Adds an empty piece for each entry that only one of the lists has.
fn mark_changed<T: Entry>(old: &[T], new: &[T], pieces: &mut PlanPieces) {
    visits::add(old.len().max(new.len()));
    let mut old = old.iter().peekable();
    let mut mark = |entry: &T| {
        pieces.entry(entry.piece()).or_default();
    };
    for entry in new {
        while let Some(gone) = old.next_if(|before| before.rank() < entry.rank()) {
            mark(gone);
        }
        if old.next_if_eq(&entry).is_none() {
            mark(entry);
        }
    }
    old.for_each(mark);
}

fn fill<T: Entry>(list: &[T], pieces: &mut PlanPieces) {
    for run in list.chunk_by(|a, b| a.piece() == b.piece()) {
        if let Some(piece) = pieces.get_mut(&run[0].piece()) {
            T::list(&mut piece.0).extend_from_slice(run);
        }
    }
}

/// Merges the entries of `pieces` with those of `old` that belong to other pieces.
fn replace<T: Entry>(old: &[T], pieces: &mut PlanPieces) -> Vec<T> {
    visits::add(old.len());
    let mut fresh: Vec<T> = pieces.values_mut().flat_map(|piece| std::mem::take(T::list(&mut piece.0))).collect();
    sort(&mut fresh);
    let kept: Vec<&[T]> =
        old.chunk_by(|a, b| a.piece() == b.piece()).filter(|run| !pieces.contains_key(&run[0].piece())).collect();
    let mut merged = Vec::with_capacity(fresh.len() + kept.iter().map(|run| run.len()).sum::<usize>());
    let mut fresh = fresh.into_iter().peekable();
    for entry in kept.into_iter().flatten() {
        while fresh.peek().is_some_and(|next| next.rank() < entry.rank()) {
            merged.extend(fresh.next());
        }
        merged.push(entry.clone());
    }
    merged.extend(fresh);
    merged
}
