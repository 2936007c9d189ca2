//! The record that the leader keeps writing, and the times that depend on it.

use api::{Name, Timestamp, cluster::store_key};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, time::Duration};
use store::Entry;

/// The time between two heartbeats.
pub const INTERVAL: Duration = Duration::from_millis(250);
/// No manager takes over from another sooner than this after it has seen a heartbeat.
pub const MIN_SILENCE: Duration = Duration::from_millis(750);
/// How long after it has sent a heartbeat that was committed the leader can be sure to lead. It is shorter than [`MIN_SILENCE`],
/// because clocks run at different rates.
pub const LEASE: Duration = Duration::from_millis(650);
/// The most lost servers that a heartbeat lists.
pub const MAX_LOST: usize = 32;

/// The value of [`store_key::LEADER_HEARTBEAT`].
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Heartbeat {
    /// The leader's system time. It only tells users the age of a copy.
    pub at: Timestamp,
    /// The servers that are lost, so that the next leader need not wait for them.
    pub lost: BTreeSet<Name>,
    /// The number of servers. The leader of a large cluster is given more time.
    pub servers: u32,
    /// Whether the leader's commits are so slow that a manager with quick ones should take over.
    pub is_slow: bool,
}

impl Heartbeat {
    /// Returns the heartbeat among these entries.
    pub fn among(entries: &[Entry]) -> Option<Self> {
        serde_json::from_slice(&entries.iter().find(|entry| entry.key == store_key::LEADER_HEARTBEAT)?.value).ok()
    }
}
