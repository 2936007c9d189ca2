//! The walk for `binpack`: the fullest server that still fits; when none in use does, the largest empty one.

use super::{SchedulingContext, Slot, fit};
use crate::schedule::fleet::{Key, cpu_bucket};
use std::{
    collections::{BTreeSet, HashMap},
    ops::Bound,
};

/// Where the walk stands.
pub(crate) struct BinpackSearch {
    index: usize,
    /// For each bucket of free processor time, the last server that need not be looked at again.
    passed: HashMap<u8, Key>,
    /// The same for the empty ones.
    passed_empty: Option<Key>,
    /// Servers chosen in this search that may still have room: they only became fuller, so they come first.
    chosen: Vec<usize>,
}

impl BinpackSearch {
    pub fn new(index: usize) -> Self {
        Self { index, passed: HashMap::new(), passed_empty: None, chosen: Vec::new() }
    }

    /// The best server, or none.
    pub fn next(&mut self, view: SchedulingContext<'_, '_>, slot: &Slot) -> Option<usize> {
        self.among_chosen(view, slot).or_else(|| self.among_used(view, slot)).or_else(|| self.among_empty(view, slot))
    }

    fn among_chosen(&mut self, view: SchedulingContext<'_, '_>, slot: &Slot) -> Option<usize> {
        self.chosen.retain(|server| slot.skips(*server) || fit(view, *server, slot).is_ok());
        let open = self.chosen.iter().copied().filter(|server| !slot.skips(*server));
        open.min_by_key(|server| view.score(*server, slot))
    }

    fn among_used(&mut self, view: SchedulingContext<'_, '_>, slot: &Slot) -> Option<usize> {
        let room = view.request.resources;
        let mut best: Option<Key> = None;
        for (number, members) in view.fleet.index_at(self.index).used.range(cpu_bucket(room.cpu)..) {
            let enough = Key::lower_bound(room.memory);
            let from = match self.passed.get(number) {
                Some(key) if *key >= enough => Bound::Excluded(*key),
                _ => Bound::Included(enough),
            };
            let walked = scan(view, slot, &ScanRange { members, from, best });
            if let Some(key) = walked.passed {
                self.passed.insert(*number, key);
            }
            best = walked.found.or(best);
            // Without memory to go by, the least free processor time is the fullest.
            if room.memory == 0 && best.is_some() {
                break;
            }
        }
        best.map(|key| view.fleet.at_rank(key.rank()))
    }

    fn among_empty(&mut self, view: SchedulingContext<'_, '_>, slot: &Slot) -> Option<usize> {
        let from = self.passed_empty.map_or(Bound::Unbounded, Bound::Excluded);
        let walked = scan(view, slot, &ScanRange { members: &view.fleet.index_at(self.index).empty, from, best: None });
        self.passed_empty = walked.passed.or(self.passed_empty);
        walked.found.map(|key| view.fleet.at_rank(key.rank()))
    }

    /// Says that an instance was put there.
    pub fn record_placement(&mut self, server: usize) {
        if !self.chosen.contains(&server) {
            self.chosen.push(server);
        }
    }
}

/// What one walk came to.
struct ScanResult {
    found: Option<Key>,
    /// Everything up to here does not fit, now or later in this search.
    passed: Option<Key>,
}

/// A stretch of an order, the best server first.
struct ScanRange<'a> {
    members: &'a BTreeSet<Key>,
    from: Bound<Key>,
    /// What was found elsewhere: nothing behind it is better.
    best: Option<Key>,
}

fn scan(view: SchedulingContext<'_, '_>, slot: &Slot, range: &ScanRange<'_>) -> ScanResult {
    let mut walked = ScanResult { found: None, passed: None };
    let mut contiguous = true;
    for key in range.members.range((range.from, Bound::Unbounded)) {
        if range.best.is_some_and(|best| best <= *key) {
            break;
        }
        let server = view.fleet.at_rank(key.rank());
        if slot.skips(server) {
            contiguous = false;
        } else if fit(view, server, slot).is_ok() {
            walked.found = Some(*key);
            break;
        } else if contiguous {
            walked.passed = Some(*key);
        }
    }
    walked
}
