//! The stored state of a fleet. It outlives the fleet's record until the last machine has been deleted.

use super::{
    Fleet,
    protocol::{MachineKind, Offer},
};
use crate::{Bytes, Cpu, Name, Span, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// How many times its usual boot time a machine may take to join.
const JOIN_FACTOR: u64 = 3;

/// A fleet's machines, and what the manager has learnt about its provider.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FleetState {
    /// A copy of the spec, with which the provider is still called after the fleet's record has been deleted.
    pub spec: Fleet,
    /// What the provider offered when the spec was last stored.
    pub offer: Offer,
    /// The machines by name, which is also the name of their server.
    #[serde(default)]
    pub machines: BTreeMap<Name, Machine>,
    /// The size that the latest server of each kind has reported. It is usually below the offered one.
    #[serde(default)]
    pub measured: BTreeMap<String, Size>,
    /// The kinds whose latest machine has failed.
    #[serde(default)]
    pub failures: BTreeMap<String, KindFailure>,
    /// The server numbers of deleted machines. New servers reuse them, because a network has slices for few numbers.
    #[serde(default)]
    pub free_numbers: BTreeSet<u16>,
    /// The time until which a machine whose creation seemed to fail may still appear.
    #[serde(default)]
    pub watch_until: Timestamp,
}

impl FleetState {
    /// Creates the state of a fleet without machines.
    pub fn new(spec: Fleet, offer: Offer) -> Self {
        let (machines, measured, failures, free_numbers, watch_until) = Default::default();
        Self { spec, offer, machines, measured, failures, free_numbers, watch_until }
    }

    /// Returns the usual time from the request of a machine of this kind until it has joined.
    pub fn boot_time(&self, kind: &str) -> Span {
        let offered = self.offer.kinds.iter().find(|offered| offered.kind == kind);
        offered.map_or_else(|| MachineKind::default().boot_time(), MachineKind::boot_time)
    }

    /// Returns the time after which a machine of this kind that has not joined counts as failed.
    pub fn join_timeout(&self, kind: &str) -> Span {
        Span(self.boot_time(kind).0 * JOIN_FACTOR)
    }

    /// Returns the shortest boot time of any kind. It sets the pace at which the provider is asked for its machines.
    pub fn pace(&self) -> Span {
        self.offer.kinds.iter().map(MachineKind::boot_time).min().unwrap_or_else(|| MachineKind::default().boot_time())
    }
}

/// One machine of a fleet. The record is stored before the provider is asked, and removed once the provider lists it no more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Machine {
    /// The provider's kind of machine.
    pub kind: String,
    /// Where the machine is in its life.
    pub phase: Phase,
    /// When the phase began.
    pub since: Timestamp,
    /// The provider's id, once it is known.
    #[serde(default)]
    pub id: Option<String>,
    /// The addresses that the provider has stated.
    #[serde(default)]
    pub addresses: Vec<String>,
    /// The hashes of the join tokens that were made for the machine, and have not been revoked.
    #[serde(default)]
    pub tokens: Vec<String>,
    /// The number of the machine's server, once it has joined.
    #[serde(default)]
    pub number: Option<u16>,
}

impl Machine {
    /// Creates the record of a machine that the provider has not been asked for yet.
    pub fn requested(kind: &str, now: Timestamp) -> Self {
        let (id, addresses, tokens, number) = Default::default();
        Self { kind: kind.to_owned(), phase: Phase::Requested, since: now, id, addresses, tokens, number }
    }
}

/// A machine that a deleted fleet has left to the user. It still has the cluster's label at its provider, so only this record tells
/// it from an orphan. The record is never removed, because a provider's list cannot prove that the machine is gone for good.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleasedMachine {
    /// The provider's id, if it was known. It identifies the machine after the user has renamed it.
    pub id: Option<String>,
}

/// The phase of a fleet's machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "MachinePhase")]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// The provider has not confirmed the machine yet.
    Requested,
    /// The machine exists, and its server has not reported yet.
    Booting,
    /// The machine is a server of the cluster.
    Running,
    /// The server's instances are being moved away.
    Draining,
    /// The machine is not a server any more, and the provider has not confirmed its deletion yet.
    Deleting,
}

impl Phase {
    /// Every phase, in order.
    pub const ALL: [Self; 5] = [Self::Requested, Self::Booting, Self::Running, Self::Draining, Self::Deleting];

    /// Returns the phase's name in JSON and in tables.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Requested => "requested",
            Self::Booting => "booting",
            Self::Running => "running",
            Self::Draining => "draining",
            Self::Deleting => "deleting",
        }
    }

    /// Whether the machine is on its way to becoming a server.
    pub const fn is_pending(self) -> bool {
        matches!(self, Self::Requested | Self::Booting)
    }
}

/// The capacity of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    /// The CPU capacity that is available for reservations.
    pub cpu: Cpu,
    /// The memory that is available for reservations.
    pub memory: Bytes,
}

/// The consecutive failures of one kind of machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KindFailure {
    /// The number of failed attempts since a machine of the kind last joined.
    pub count: u32,
    /// The time before which no machine of the kind is requested.
    pub retry_at: Timestamp,
    /// The cause of the latest failure.
    pub error: String,
}
