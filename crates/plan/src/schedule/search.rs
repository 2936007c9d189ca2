//! The search for the best server, many times over for one job.
//!
//! While a job's instances are placed, servers only fill up. So a server that did not fit will not fit later in the same
//! search, and one that was taken only gets worse: the walk along an order never has to turn back, and all the walks of
//! one search together pass every server about once, however many instances are placed.

use super::{SchedulingContext, Score, Slot, binpack::BinpackSearch, fit, free_share::ShareSearch};
use crate::schedule::fleet::Fleet;
use api::spec::Strategy;

/// The walk of one request.
pub(crate) enum Search {
    /// Few servers come into question: each is looked at.
    Few(Vec<usize>),
    Share(ShareSearch),
    Binpack(BinpackSearch),
}

/// So few servers are looked at one by one, sooner than an order is kept for them.
const MAX_LINEAR_SCAN: usize = 64;

impl Search {
    /// Begins a search. Makes the order it walks along, if no other search has.
    pub fn new(fleet: &mut Fleet<'_>, request: &super::Request<'_>, slot_counts: &super::SlotCounts) -> Self {
        if let Some(anchor) = request.anchor {
            return Self::Few(vec![anchor]);
        }
        if let Some(listed) = request.allowed.as_ref().filter(|listed| listed.len() <= MAX_LINEAR_SCAN) {
            return Self::Few(listed.iter().copied().collect());
        }
        let index = fleet.index_for_labels(&request.rules.require);
        match request.strategy() {
            Strategy::Binpack => Self::Binpack(BinpackSearch::new(index)),
            Strategy::Resource => Self::Share(ShareSearch::new(fleet, index, None)),
            Strategy::Spread => Self::Share(ShareSearch::new(fleet, index, Some(slot_counts))),
        }
    }

    /// The best server that fits; one to be shunned only when no other does.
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
        // The slot's own servers count one less, so the walk may have passed them by.
        let own = best_among(view, slot, &slot.current);
        walked.into_iter().chain(own).min_by_key(|server| view.score(*server, slot))
    }

    /// Says that an instance was put there.
    pub fn record_placement(&mut self, view: SchedulingContext<'_, '_>, server: usize) {
        match self {
            Self::Few(_) => {}
            Self::Share(walk) => walk.record_placement(view, server),
            Self::Binpack(walk) => walk.record_placement(server),
        }
    }
}

/// The best of some servers that fit.
fn best_among(view: SchedulingContext<'_, '_>, slot: &Slot, servers: &[usize]) -> Option<usize> {
    let fitting = servers.iter().copied().filter(|server| !slot.avoid.contains(server) && fit(view, *server, slot).is_ok());
    let scored = fitting.map(|server| (view.score(server, slot), server));
    scored.min().map(|(_, server): (Score, usize)| server)
}
