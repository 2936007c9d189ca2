//! Events: what happened, for people (`roost events`). Never an input to a decision.

use crate::{primitives::quantity::Timestamp, resource::Kind};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// One thing that happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Event {
    /// Number of the event since the cluster was made, from 1.
    pub sequence: u64,
    /// When.
    pub at: Timestamp,
    /// To what kind of thing.
    pub noun: ObjectKind,
    /// To which one: `s2`, `web`, `web/3`.
    pub name: String,
    /// What, in words: `lost: no sign for 1.8 s`.
    pub message: String,
}

/// Kinds of things events are about.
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
    /// Something in the list of [`crate::noun`].
    #[serde(untagged)]
    Other(Kind),
}

impl ObjectKind {
    /// All of them.
    pub fn all() -> impl Iterator<Item = Self> {
        [Self::Cluster, Self::Server, Self::Job, Self::Container, Self::Image, Self::Volume]
            .into_iter()
            .chain(Kind::ALL.iter().copied().map(Self::Other))
    }

    /// As people read and type it.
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
