//! The server search for the `resource` and `spread` strategies. Among machines of similar size, it first tries the server with
//! the largest fraction of its capacity free.

use super::{SchedulingContext, Slot, SlotCounts, fit};
use crate::schedule::fleet::{ByServer, Fleet, Key, share_key};
use std::{collections::BTreeSet, ops::Bound};

/// The state of a `resource` or `spread` search, which persists across the placements of one job.
pub(crate) struct ShareSearch {
    index: usize,
    /// For each class of similarly sized servers, the sort key up to which all servers have been ruled out.
    passed: Vec<Option<Key>>,
    /// For `spread`, the servers that already run slots of this job, those with the fewest first. The main scan skips them.
    occupied: Option<OccupiedServers>,
}

/// The servers that already run the job, ordered by their number of its slots and then by their fraction of free capacity.
#[derive(Default)]
struct OccupiedServers {
    order: BTreeSet<(u32, Key)>,
    by_server: ByServer<(u32, Key)>,
}

impl OccupiedServers {
    /// Records that a server runs `count` slots of the job, and updates its position in the order.
    fn update(&mut self, server: usize, count: u32, key: Key) {
        let place = (count, key);
        if let Some(old) = self.by_server.insert(server, place) {
            self.order.remove(&old);
        }
        self.order.insert(place);
    }
}

impl ShareSearch {
    pub fn new(fleet: &Fleet<'_>, index: usize, spread: Option<&SlotCounts>) -> Self {
        let occupied = spread.map(|counts| {
            let mut occupied = OccupiedServers::default();
            for (server, count) in counts.0.iter().filter(|(_, count)| **count > 0) {
                occupied.update(*server, *count, share_key(&fleet.hosts[*server]));
            }
            occupied
        });
        Self { index, passed: vec![None; fleet.index_at(index).sizes.len()], occupied }
    }

    /// Returns the best server for the slot, or `None` if no server fits.
    pub fn next(&mut self, view: SchedulingContext<'_, '_>, slot: &Slot) -> Option<usize> {
        let mut best: Option<Key> = None;
        for (size, class) in view.fleet.index_at(self.index).sizes.iter().enumerate() {
            let room = view.request.resources;
            if class.memory >= room.memory && class.cpu >= room.cpu {
                best = self.scan_size_class(view, slot, size, best).or(best);
            }
        }
        best.map(|key| view.fleet.at_rank(key.rank())).or_else(|| self.among_occupied(view, slot))
    }

    /// Returns the sort key of the first server in the size class `size` that fits, if that server is better than `best`.
    fn scan_size_class(&mut self, view: SchedulingContext<'_, '_>, slot: &Slot, size: usize, best: Option<Key>) -> Option<Key> {
        let class = &view.fleet.index_at(self.index).sizes[size];
        let from = self.passed[size].map_or(Bound::Unbounded, Bound::Excluded);
        let mut contiguous = true;
        for key in class.by_share.range((from, Bound::Unbounded)) {
            if best.is_some_and(|best| best <= *key) {
                return None;
            }
            let server = view.fleet.at_rank(key.rank());
            if slot.skips(server) {
                contiguous = false;
            } else if !self.is_occupied(server) && fit(view, server, slot).is_ok() {
                return Some(*key);
            } else if contiguous {
                self.passed[size] = Some(*key);
            }
        }
        None
    }

    fn is_occupied(&self, server: usize) -> bool {
        self.occupied.as_ref().is_some_and(|occupied| occupied.by_server.contains_key(&server))
    }

    fn among_occupied(&mut self, view: SchedulingContext<'_, '_>, slot: &Slot) -> Option<usize> {
        let occupied = self.occupied.as_mut()?;
        let mut full = Vec::new();
        let mut found = None;
        for place in &occupied.order {
            let server = view.fleet.at_rank(place.1.rank());
            if slot.skips(server) {
                continue;
            }
            if fit(view, server, slot).is_ok() {
                found = Some(server);
                break;
            }
            full.push(*place);
        }
        // Servers only fill up during a search, so those in `full` need not be tried again. The servers that already run this
        // slot are checked separately, in `Search::find_best`.
        for place in full {
            occupied.order.remove(&place);
        }
        found
    }

    /// Records that an instance was placed on this server.
    pub fn record_placement(&mut self, view: SchedulingContext<'_, '_>, server: usize) {
        if let Some(occupied) = &mut self.occupied {
            occupied.update(server, view.slot_counts.count_on(server), share_key(&view.fleet.hosts[server]));
        }
    }
}
