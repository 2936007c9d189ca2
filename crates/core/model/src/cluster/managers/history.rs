//! Detects a member whose disk was reverted to a snapshot or cloned. Such a member has forgotten votes and acknowledged writes.
//!
//! After each change, the leader has every member write a new generation beside its copy of the store, and has the others record
//! that generation. A member whose own history lacks a generation that another has recorded has gone back in time.

use crate::Name;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

/// The number of runs that a history keeps.
const MAX_RUNS: usize = 16;

/// One state of a member's disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generation {
    /// The random id of the agent's process that wrote it. It tells apart two disks that have continued from the same snapshot.
    pub run: u64,
    /// A number that rises with each generation.
    pub number: u64,
}

/// A generation that a member has written durably.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRecord {
    pub id: u64,
    pub address: IpAddr,
    pub generation: Generation,
}

/// What a member knows about the generations of its own disk and of the other members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct History {
    /// The last generation of each recent run, oldest first.
    pub generations: Vec<Generation>,
    pub records: BTreeMap<Name, MemberRecord>,
    /// The version of etcd that last ran on this copy.
    pub etcd_version: Option<String>,
}

/// The leader's request to update a member's history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryUpdate {
    pub leader: Name,
    /// The present members. The records of all other servers are deleted.
    pub members: BTreeSet<Name>,
    pub records: BTreeMap<Name, MemberRecord>,
    /// Whether the member writes a new generation.
    pub advance: bool,
}

impl History {
    /// Whether `record` shows that the member `id`, which has this history, once had a generation that it no longer has.
    pub fn has_forgotten(&self, id: u64, record: Option<&MemberRecord>) -> bool {
        let Some(MemberRecord { generation: recorded, .. }) = record.filter(|record| record.id == id) else { return false };
        let is_too_old = self.generations.len() >= MAX_RUNS && self.generations.iter().all(|own| recorded.number < own.number);
        !is_too_old && !self.generations.iter().any(|own| own.run == recorded.run && own.number >= recorded.number)
    }

    /// Applies an update in the process with the id `run`, and returns the present generation.
    pub fn apply(&mut self, update: &HistoryUpdate, run: u64) -> Generation {
        self.records.extend(update.records.clone());
        self.records.retain(|name, _| update.members.contains(name));
        let last = self.generations.last().copied();
        if let Some(last) = last.filter(|_| !update.advance) {
            return last;
        }
        let next = Generation { run, number: last.map_or(1, |last| last.number + 1) };
        self.generations.retain(|earlier| earlier.run != run);
        self.generations.push(next);
        self.generations.drain(..self.generations.len().saturating_sub(MAX_RUNS));
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ADDRESS: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    fn name(text: &str) -> Name {
        text.parse().unwrap()
    }

    fn advance(history: &mut History, run: u64) -> MemberRecord {
        let update = HistoryUpdate { leader: name("s1"), members: BTreeSet::new(), records: BTreeMap::new(), advance: true };
        MemberRecord { id: 2, address: ADDRESS, generation: history.apply(&update, run) }
    }

    #[test]
    fn a_reverted_history_lacks_a_record_even_after_it_has_overtaken_it() {
        let mut history = History::default();
        let early = advance(&mut history, 1);
        let (mut snapshot, late) = (history.clone(), advance(&mut history, 1));
        assert!(!history.has_forgotten(2, Some(&early)) && !history.has_forgotten(2, Some(&late)));
        assert!(snapshot.has_forgotten(2, Some(&late)) && !snapshot.has_forgotten(3, Some(&late)));
        for _ in 0..5 {
            advance(&mut snapshot, 2);
        }
        assert!(snapshot.has_forgotten(2, Some(&late)) && !snapshot.has_forgotten(2, Some(&early)));
    }

    #[test]
    fn a_record_from_many_restarts_ago_is_not_taken_for_a_revert() {
        let mut history = History::default();
        let records: Vec<_> = (0..50).map(|run| advance(&mut history, run)).collect();
        assert_eq!(history.generations.len(), MAX_RUNS);
        assert!(records.iter().all(|record| !history.has_forgotten(2, Some(record))));
    }
}
