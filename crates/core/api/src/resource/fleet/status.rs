//! A fleet and its servers, as the API shows them.

use super::{Fleet, KindFailure, Phase};
use crate::{Name, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The API path that returns the [`FleetStatus`] of every fleet (GET).
pub const STATUS_PATH: &str = "/v1/fleets:status";

/// A fleet with its servers, and the reasons for its size.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FleetStatus {
    /// The fleet's name.
    pub name: Name,
    /// The fleet's settings.
    pub spec: Fleet,
    /// Whether the fleet has been deleted, and is listed only until its machines are gone.
    pub deleting: bool,
    /// The fleet's machines, including those that are being added or removed.
    pub servers: Vec<FleetServer>,
    /// The number of instances in the cluster that have no room, even on the servers that are being added.
    pub waiting: u32,
    /// Why the fleet lacks servers and adds none at present.
    pub shortage: Option<String>,
    /// The kinds of machine whose latest attempt has failed.
    pub failures: BTreeMap<String, KindFailure>,
    /// Why the provider's machines could not be listed at the latest attempt.
    pub error: Option<String>,
}

/// One machine of a fleet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FleetServer {
    /// The name of the machine and of its server.
    pub name: Name,
    /// The provider's kind of machine.
    pub kind: String,
    /// The provider's id, once it is known.
    pub id: Option<String>,
    /// Where the machine is in its life.
    pub phase: Phase,
    /// When the phase began.
    pub since: Timestamp,
    /// Why the server stays, or what it waits for.
    pub reason: String,
    /// Whether the server stays until the cluster's workloads or data change.
    pub needed: bool,
}
