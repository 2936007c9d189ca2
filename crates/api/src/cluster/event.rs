//! Events, as shown by `roost events`. They are informational, and no decision depends on them.

use crate::{primitives::quantity::Timestamp, resource::Kind};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One entry in the cluster's event log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Event {
    /// The event's position in the cluster's event log, counted from 1.
    pub sequence: u64,
    /// When the event happened.
    pub at: Timestamp,
    /// The kind of object that the event is about.
    pub noun: ObjectKind,
    /// The name of the object, such as `s2`, `web` or `web/3`.
    pub name: String,
    /// A description of what happened, such as `lost: no sign for 1.8 s`.
    pub message: String,
}

/// The kind of object that an event is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "Noun")]
pub enum ObjectKind {
    /// The cluster.
    Cluster,
    /// A server.
    Server,
    /// A job.
    Job,
    /// A container or instance.
    Container,
    /// An image.
    Image,
    /// A volume.
    Volume,
    /// One of the resource kinds in [`crate::resource`].
    #[serde(untagged)]
    Other(Kind),
}

impl ObjectKind {
    /// Returns every object kind.
    pub fn all() -> impl Iterator<Item = Self> {
        [Self::Cluster, Self::Server, Self::Job, Self::Container, Self::Image, Self::Volume]
            .into_iter()
            .chain(Kind::ALL.iter().copied().map(Self::Other))
    }

    /// Returns the name that users see and type.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Server => "server",
            Self::Job => "job",
            Self::Container => "container",
            Self::Image => "image",
            Self::Volume => "volume",
            Self::Other(kind) => kind.as_str(),
        }
    }
}
