//! Image updates: which containers and jobs run an outdated image, and jobs that follow their image's tag.

use crate::{
    Name, Span,
    view::{Login, PullRequest},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Let a job follow its image's tag, or no longer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FollowRequest {
    /// Whether it follows.
    pub follow: bool,
    /// How often the registry is asked. Unchanged when absent.
    #[serde(default)]
    pub every: Option<Span>,
    /// The monitor time of the upgrades. Unchanged when absent.
    #[serde(default)]
    pub monitor: Option<Span>,
}

/// To an agent: ask a registry whether a tag has changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TagCheck {
    /// How the image would be pulled.
    pub pull: PullRequest,
    /// The digest of the index or manifest that the tag led to.
    pub known: String,
}

/// Compare the images in use with their tags.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OutdatedRequest {
    /// Logins by registry. They are not stored.
    pub logins: BTreeMap<String, Login>,
}

/// The image of a container or job, compared with its tag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageUse {
    /// The container or job.
    pub name: Name,
    /// Whether it is a job.
    pub job: bool,
    /// Whether it follows the tag.
    pub follows: bool,
    /// The image's name.
    pub image: String,
    /// The digest that it runs.
    pub running: String,
    /// The digest that the tag leads to.
    pub latest: Option<String>,
    /// The result.
    pub state: Freshness,
    /// Why the registry could not be asked.
    pub message: Option<String>,
}

/// How an image in use compares with its tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Freshness {
    /// The tag leads to it.
    Current,
    /// The tag leads to another image.
    Outdated,
    /// The tag leads to an image that the job was rolled back from.
    Rejected,
    /// It has no tag: it was named by digest, or made of a container.
    Pinned,
    /// The registry could not be asked.
    Unknown,
}
