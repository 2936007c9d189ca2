//! Finds the best server for each of a job's instances in turn.
//!
//! While a job's instances are being placed, servers only fill up. A server that did not fit will not fit later in the same
//! search, and a chosen server's score only gets worse. The scan over the ordered servers therefore never has to go back, and one
//! search visits each server about once, however many instances it places.

use super::{SchedulingContext, Score, Slot, binpack::BinpackSearch, fit, free_share::ShareSearch};
use crate::schedule::fleet::Fleet;
use api::spec::Strategy;

/// The state of the server search for one request.
pub(crate) enum Search {
    /// Only these few servers are candidates, so each is checked directly.
    Few(Vec<usize>),
    Share(ShareSearch),
    Binpack(BinpackSearch),
}

/// The maximum number of allowed servers that are checked one by one instead of through an index.
const MAX_LINEAR_SCAN: usize = 64;

impl Search {
    /// Starts a search. Builds the server index that it needs, unless an earlier search has done so.
    pub fn new(fleet: &mut Fleet<'_>, request: &super::Request<'_>, slot_counts: &super::SlotCounts) -> Self {
        if let Some(anchor) = request.anchor {
            return Self::Few(vec![anchor]);
        }
        if let Some(listed) = request.allowed.as_ref().filter(|listed| listed.len() <= MAX_LINEAR_SCAN) {
            return Self::Few(listed.iter().copied().collect());
        }
        // Under these rules, a placement can make another server fit or rank better, so no server can be passed for good.
        if !request.topology.is_empty() {
            return Self::Few((0..fleet.hosts.len()).collect());
        }
        let index = fleet.index_for_labels(&request.rules.require);
        match request.strategy() {
            Strategy::Binpack => Self::Binpack(BinpackSearch::new(index)),
            Strategy::Resource => Self::Share(ShareSearch::new(fleet, index, None)),
            Strategy::Spread => Self::Share(ShareSearch::new(fleet, index, Some(slot_counts))),
        }
    }

    /// Returns the best server that fits. A server on which the slot has failed is chosen only if no other fits.
    pub fn choose(&mut self, view: SchedulingContext<'_, '_>, slot: &Slot) -> Option<usize> {
        let willing = Slot { avoid: Vec::new(), ..slot.clone() };
        if !slot.homes.is_empty() {
            return best_among(view, &willing, &slot.homes);
        }
        self.find_best(view, slot).or_else(|| if slot.avoid.is_empty() { None } else { self.find_best(view, &willing) })
    }

    fn find_best(&mut self, view: SchedulingContext<'_, '_>, slot: &Slot) -> Option<usize> {
        let walked = match self {
            Self::Few(servers) => best_among(view, slot, servers),
            Self::Share(walk) => walk.next(view, slot),
            Self::Binpack(walk) => walk.next(view, slot),
        };
        // The scan may have wrongly skipped the servers that already run this slot, because their slot count is one lower when
        // this slot is the one being placed.
        let own = best_among(view, slot, &slot.current);
        walked.into_iter().chain(own).min_by_key(|server| rank(view, *server, slot))
    }

    /// Records that an instance was placed on this server.
    pub fn record_placement(&mut self, view: SchedulingContext<'_, '_>, server: usize) {
        match self {
            Self::Few(_) => {}
            Self::Share(walk) => walk.record_placement(view, server),
            Self::Binpack(walk) => walk.record_placement(server),
        }
    }
}

/// Returns the best of the given servers that fits and that the slot does not avoid.
fn best_among(view: SchedulingContext<'_, '_>, slot: &Slot, servers: &[usize]) -> Option<usize> {
    let fitting = servers.iter().copied().filter(|server| !slot.avoid.contains(server) && fit(view, *server, slot).is_ok());
    fitting.min_by_key(|server| (rank(view, *server, slot), *server))
}

/// Ranks a server by the job's preferences, and then by its strategy. Smaller is better.
fn rank(view: SchedulingContext<'_, '_>, server: usize, slot: &Slot) -> (i64, Score) {
    (view.request.topology.penalty(server), view.score(server, slot))
}
