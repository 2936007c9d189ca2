//! The identities and generations that keep data from going back in time.
//!
//! The store and each server's disk carry a generation, and each side remembers that of the other. An agent presents both in its
//! hello, with a list of its data. If one side has gone back, the manager stores a [`DataConflict`] for the data concerned.

mod conflict;
mod disk;
mod history;

pub use conflict::{ConflictCause, ConflictResolution, ConflictSubject, DataConflict, DataConflictView, KeptData};
pub use disk::{DiskRecord, DiskRelation, DiskStamp};
pub use history::{Relation, StoreHead, StoreHistory, StorePosition, Term, append_term};

use crate::{InstanceId, Name, volume::shared_storage::PresentSource};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The section of an assignment that is `true` if the server has data that another server replicates. Its agent then renews its
/// [`DiskStamp`] regularly.
pub const REPLICATED_SECTION: &str = "replicated_data";

/// What a server has on its disk, and what it has seen of the store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ServerData {
    /// The identity and generation of the disk.
    pub disk: DiskStamp,
    /// A random number that identifies the agent's process. It tells a machine with two addresses from a clone.
    pub process: u64,
    /// The newest state of the store that the server has seen. It is absent before the first contact.
    pub seen: Option<StorePosition>,
    /// The instances on the server.
    pub instances: Vec<PresentInstance>,
    /// The names of the volumes on the server.
    pub volumes: BTreeSet<String>,
    /// The epoch of each registered volume whose live data the server holds.
    pub epochs: BTreeMap<String, u64>,
    /// The shares and pools of the server's last assignment.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub sources: BTreeMap<Name, PresentSource>,
}

/// An instance that a server has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PresentInstance {
    /// The instance's id, which is also the generation of the data that it writes.
    pub id: InstanceId,
    /// The instance's name, such as `web/3` or `c1`. A power cut can make the server forget it.
    #[serde(default)]
    pub name: Option<String>,
    /// The digest of its first container's image, if the server knows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
}
