//! The results of a drill, which predicts what the loss of a server would do.

use crate::Name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The path of the list of single points of failure. The drill of one server is at `{PATH}/{name}`.
pub const PATH: &str = "/v1/drill";
/// The kind of the effect on the manager, which is not an object.
pub const MANAGER: &str = "manager";

/// What would happen if a server were lost now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrillReport {
    /// The server that is assumed lost.
    pub server: Name,
    /// The server's instances that start again elsewhere.
    pub returning: Vec<ReturningInstance>,
    /// The instances that do not come back. Those on other servers are listed if the loss stops them.
    pub lost: Vec<LostInstance>,
    /// What that means for each affected object, with the outages first.
    pub effects: Vec<DrillEffect>,
}

/// An instance that starts again on another server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReturningInstance {
    /// The name of the container, or of the instance as in `web/3`.
    pub name: String,
    /// The server on which it starts.
    pub to: Name,
}

/// An instance that stays down while the server is lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LostInstance {
    /// The name of the container, or of the instance as in `web/3`.
    pub name: String,
    /// The server on which it runs now.
    pub server: Name,
    /// The category of the reason.
    pub cause: LossCause,
    /// Why it stays down.
    pub reason: String,
}

/// The category of the reason why an instance stays down. Later releases may add causes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LossCause {
    /// The manager is lost with the server, so nothing is placed again.
    Manager,
    /// It is a standalone container, which stays on its server.
    Container,
    /// It belongs to a global job, which has one instance on each server.
    Global,
    /// It belongs to a task that is not tried again.
    Task,
    /// Its data is on the server, and does not fail over.
    Data,
    /// It mounts a replicated volume whose lease can no longer be renewed.
    Lease,
    /// It mounts a share or pool that is down.
    SharedStorage,
    /// No other server has its image.
    Image,
    /// It starts after a container or job that does not come back.
    Dependency,
    /// No other server has room for it, or meets its rules.
    NotPlaced,
    /// A cause from a later release.
    #[serde(other)]
    Unknown,
}

/// What the loss of a server means for one object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrillEffect {
    /// The server that is assumed lost.
    pub server: Name,
    /// The object's kind, such as `job`, `volume` or `db`, or `manager`.
    pub kind: String,
    /// The object's name.
    pub name: String,
    /// Whether the object is out of service until the server returns or an operator acts. The server is then a single point of
    /// failure. Otherwise the object recovers by itself, or continues with less capacity or redundancy.
    pub outage: bool,
    /// What happens to the object.
    pub reason: String,
    /// How to prevent or end the outage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fix: Option<String>,
}

/// The single points of failure of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrillSummary {
    /// The servers whose loss was predicted, one at a time.
    pub servers: Vec<Name>,
    /// The servers that are lost already. Every prediction assumes that they stay lost.
    pub already_lost: Vec<Name>,
    /// The outages that the loss of a single server causes.
    pub single_points: Vec<DrillEffect>,
}
