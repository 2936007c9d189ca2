//! The identity and generation of a server's disk.

use crate::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;

/// The identity and generation of a server's state directory.
///
/// An agent advances the stamp when it starts, but only if the manager has stored the present one. Two copies of a disk that have
/// both advanced therefore differ in their token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskStamp {
    /// A random number from the agent's first start.
    pub identity: u64,
    /// The number of times that the stamp has advanced.
    pub generation: u64,
    /// A random number for this generation.
    pub token: u64,
}

/// How a disk relates to the one that the cluster has recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskRelation {
    /// It is the recorded disk, or a later state of it.
    Current,
    /// It is an earlier state of the recorded disk, or a copy that has run apart from it.
    Behind,
    /// It is another disk, such as one that was filled from a backup.
    Other,
}

impl DiskStamp {
    /// Returns the next generation of the same disk.
    #[must_use]
    pub const fn advanced(self, token: u64) -> Self {
        Self { generation: self.generation.saturating_add(1), token, ..self }
    }
}

/// The cluster's record of a server's disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DiskRecord {
    /// The stamp that the server presented last.
    pub stamp: DiskStamp,
    /// The agent's process that presented it.
    pub process: u64,
    /// The process before that one. A request of it may still be on its way.
    pub former_process: u64,
    /// When the stamp was stored.
    pub at: Timestamp,
    /// When the server last presented another disk.
    pub replaced: Option<Timestamp>,
    /// The server's address before its last change of address.
    pub former_address: Option<IpAddr>,
    /// The tokens of the latest clones that were refused while the server answered at its own address.
    pub clones: Vec<u64>,
}

impl DiskRecord {
    /// Compares a stamp that the server presents with this record.
    pub fn compare(&self, presented: DiskStamp) -> DiskRelation {
        let is_later = presented.generation > self.stamp.generation && !self.clones.contains(&presented.token);
        match presented.identity == self.stamp.identity {
            false => DiskRelation::Other,
            true if is_later || presented == self.stamp => DiskRelation::Current,
            true => DiskRelation::Behind,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_recorded_stamp_and_its_successors_are_current() {
        let snapshot = DiskStamp { identity: 7, generation: 5, token: 1 };
        let record = DiskRecord { stamp: snapshot.advanced(2), clones: vec![9], ..DiskRecord::default() };
        for (presented, expected) in [
            (record.stamp, DiskRelation::Current),
            (record.stamp.advanced(3), DiskRelation::Current),
            (snapshot, DiskRelation::Behind),
            (snapshot.advanced(4), DiskRelation::Behind),
            (record.stamp.advanced(9), DiskRelation::Behind),
            (DiskStamp { identity: 8, ..record.stamp }, DiskRelation::Other),
        ] {
            assert_eq!(record.compare(presented), expected, "{presented:?}");
        }
    }
}
