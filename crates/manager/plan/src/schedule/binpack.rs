//! The server search for the `binpack` strategy. It picks the fullest server that still fits, or the largest empty server if no
//! server in use fits.

use super::{SchedulingContext, Slot, fit};
use crate::schedule::fleet::{Key, cpu_bucket};
use std::{
    collections::{BTreeSet, HashMap},
    ops::Bound,
};

/// The state of a `binpack` search, which persists across the placements of one job.
pub(crate) struct BinpackSearch {
    index: usize,
    /// For each bucket of servers with similar free CPU, the sort key up to which all servers have been ruled out.
    passed: HashMap<u8, Key>,
    /// The sort key up to which all empty servers have been ruled out.
    passed_empty: Option<Key>,
    /// The servers chosen earlier in this search that may still have capacity. They have only become fuller, so they are tried
    /// first.
    chosen: Vec<usize>,
}

impl BinpackSearch {
    pub fn new(index: usize) -> Self {
        Self { index, passed: HashMap::new(), passed_empty: None, chosen: Vec::new() }
    }

    /// Returns the best server for the slot, or `None` if no server fits.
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
            // If the request reserves no memory, the fullest server is the one with the least free CPU. The buckets are visited
            // in that order, so the first one with a fitting server wins.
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

    /// Records that an instance was placed on this server.
    pub fn record_placement(&mut self, server: usize) {
        if !self.chosen.contains(&server) {
            self.chosen.push(server);
        }
    }
}

/// The result of scanning one ordered range of servers.
struct ScanResult {
    found: Option<Key>,
    /// The sort key up to which no server fits. Later scans in this search can start after it.
    passed: Option<Key>,
}

/// The part of an ordered set of servers that is to be scanned, best server first.
struct ScanRange<'a> {
    members: &'a BTreeSet<Key>,
    from: Bound<Key>,
    /// The sort key of the best server found in other ranges. The scan stops at this key, because no later server is better.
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
