//! The history of the store, which shows whether it has lost changes that a server has seen.

use crate::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The number of terms that a history keeps.
const MAX_TERMS: usize = 32;

/// The time for which one manager process led, or a recovery of the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "StoreTerm")]
pub struct Term {
    /// A random number. A store that is reverted repeats epochs, but not these.
    pub id: u64,
    /// The leader's epoch. For a recovery, it is the lowest epoch that the next leader may have.
    pub epoch: u64,
    /// The store's revision at the start.
    pub first_revision: u64,
    /// The next free instance id at the start.
    pub first_instance: u64,
    /// The time of the recovery, if this term is one. The store may have lost changes before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovered: Option<Timestamp>,
}

/// Appends a term, and drops the oldest ones beyond the limit.
pub fn append_term(terms: &mut Vec<Term>, term: Term) {
    terms.push(term);
    terms.drain(..terms.len().saturating_sub(MAX_TERMS));
}

/// The counters of a store now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoreHead {
    /// The leader's epoch.
    pub epoch: u64,
    /// The store's revision.
    pub revision: u64,
    /// The next free instance id.
    pub next_instance: u64,
    /// The generation of the leader's latest assignment.
    pub generation: u64,
}

/// The latest terms of a store, and its counters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoreHistory {
    /// The terms, oldest first.
    pub terms: Vec<Term>,
    /// The counters now.
    pub head: StoreHead,
}

/// A state of the store that a server has seen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct StorePosition {
    /// The ids of the store's terms, oldest first.
    pub terms: Vec<u64>,
    /// The epoch of the last of them.
    pub epoch: u64,
    /// The store's revision at the server's last hello, or at a later change of its pods, volumes or files.
    pub revision: u64,
    /// The generation of the server's assignment.
    pub generation: u64,
    /// The id after the highest one in that assignment.
    pub next_instance: u64,
}

/// How a store relates to a state that a server has seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    /// The store has every change that the server has seen.
    Contains,
    /// The store was recovered since. The server's instances from this id on may be unknown to it.
    Recovered(u64),
    /// The store has gone back, and was not recovered yet. The server's instances from this id on are unknown to it.
    WentBack(u64),
}

impl StoreHistory {
    /// Returns the position that a server remembers after its hello.
    pub fn position(&self) -> StorePosition {
        let (terms, StoreHead { epoch, revision, .. }) = (self.terms.iter().map(|term| term.id).collect(), self.head);
        StorePosition { terms, epoch, revision, ..StorePosition::default() }
    }

    /// Compares this store with what a server has seen. Whatever the server saw in one term must precede the start of the next.
    pub fn compare(&self, seen: &StorePosition) -> Relation {
        let (common, head) = (self.terms.iter().rposition(|term| seen.terms.contains(&term.id)), self.head);
        let later = &self.terms[common.map_or(0, |at| at + 1)..];
        let (first_revision, first_instance) =
            later.first().map_or((head.revision + 1, head.next_instance), |next| (next.first_revision, next.first_instance));
        if later.iter().any(|term| term.recovered.is_some()) {
            // A second restore of one backup repeats the counters that the first has skipped to.
            let is_ahead = seen.epoch >= head.epoch || seen.next_instance > head.next_instance;
            return if is_ahead { Relation::WentBack(first_instance) } else { Relation::Recovered(first_instance) };
        }
        let knows_term = match common {
            Some(at) => seen.terms.last() == Some(&self.terms[at].id),
            // The server was away for longer than the history reaches.
            None => later.first().is_none_or(|oldest| seen.epoch < oldest.epoch),
        };
        let is_ahead = seen.revision >= first_revision
            || seen.next_instance > first_instance
            || later.is_empty() && seen.generation > head.generation;
        if knows_term && !is_ahead { Relation::Contains } else { Relation::WentBack(first_instance) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a history whose term `n` starts at revision `100 n` and instance `10 n`. The id 99 is a recovery.
    fn history(ids: &[u64]) -> StoreHistory {
        let term = |(epoch, id): (u64, &u64)| {
            let recovered = (*id == 99).then_some(Timestamp(1));
            Term { id: *id, epoch, first_revision: epoch * 100, first_instance: epoch * 10, recovered }
        };
        let epoch = ids.len() as u64;
        let head = StoreHead { epoch, revision: epoch * 100 + 5, next_instance: epoch * 10 + 2, generation: 50 };
        StoreHistory { terms: (1..).zip(ids).map(term).collect(), head }
    }

    fn seen(ids: &[u64]) -> StorePosition {
        history(ids).position()
    }

    #[test]
    fn a_store_contains_its_own_past() {
        let last = StorePosition { revision: 199, next_instance: 20, generation: 900, ..seen(&[1]) };
        for position in [last, seen(&[1, 2]), StorePosition { next_instance: 32, generation: 50, ..seen(&[1, 2, 3]) }] {
            assert_eq!(history(&[1, 2, 3]).compare(&position), Relation::Contains, "{position:?}");
        }
        let mut long = history(&[1]);
        for term in history(&Vec::from_iter(1..=40)).terms.into_iter().skip(1) {
            append_term(&mut long.terms, term);
        }
        assert_eq!((long.terms.len(), long.compare(&seen(&[1]))), (MAX_TERMS, Relation::Contains));
    }

    #[test]
    fn a_reverted_store_is_noticed_by_a_lost_term_revision_or_instance() {
        let lost = [StorePosition { revision: 200, ..seen(&[1]) }, StorePosition { next_instance: 21, ..seen(&[1]) }];
        for position in lost.into_iter().chain([StorePosition { revision: 0, ..seen(&[1, 7]) }]) {
            assert_eq!(history(&[1, 2, 3]).compare(&position), Relation::WentBack(20), "{position:?}");
        }
    }

    #[test]
    fn a_manager_that_resumes_from_a_snapshot_of_its_memory_is_noticed() {
        assert_eq!(history(&[1]).compare(&StorePosition { generation: 51, ..seen(&[1]) }), Relation::WentBack(12));
    }

    #[test]
    fn one_recovery_covers_all_servers_that_it_has_outrun() {
        let recovered = history(&[1, 99, 3]);
        assert_eq!(recovered.compare(&seen(&[1, 7])), Relation::Recovered(20));
        assert_eq!(recovered.compare(&seen(&[1, 7, 8])), Relation::WentBack(20));
        assert_eq!(recovered.compare(&recovered.position()), Relation::Contains);
    }
}
