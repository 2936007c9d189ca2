//! Image updates: which containers and jobs run an outdated image, and jobs that follow their image's tag.

use crate::{
    Name, Span,
    view::{Login, PullRequest},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A request to make a job follow its image's tag, or to stop following it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FollowRequest {
    /// Whether the job is upgraded when the tag changes.
    pub follow: bool,
    /// The interval at which the registry is polled. Unchanged when absent.
    #[serde(default)]
    pub every: Option<Span>,
    /// How long new instances must stay healthy during an upgrade. Unchanged when absent.
    #[serde(default)]
    pub monitor: Option<Span>,
}

/// A request for an agent to check whether a tag has changed in its registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TagCheck {
    /// The image to check, and how to reach its registry.
    pub pull: PullRequest,
    /// The digest of the index or manifest that the tag last pointed to.
    pub known: String,
}

/// A request to compare the images in use with the current targets of their tags.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OutdatedRequest {
    /// Credentials by registry. They are not stored.
    pub logins: BTreeMap<String, Login>,
}

/// The image of a container or job, compared with its tag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImageUse {
    /// The container or job.
    pub name: Name,
    /// Whether the workload is a job.
    pub job: bool,
    /// Whether the job follows the tag.
    pub follows: bool,
    /// The image's name.
    pub image: String,
    /// The digest of the image in use.
    pub running: String,
    /// The digest that the tag points to.
    pub latest: Option<String>,
    /// The result of the comparison.
    pub state: Freshness,
    /// The reason why the registry could not be queried.
    pub message: Option<String>,
}

/// How an image in use compares with its tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Freshness {
    /// The tag points to the image in use.
    Current,
    /// The tag points to another image.
    Outdated,
    /// The tag points to an image that the job was rolled back from.
    Rejected,
    /// The image has no tag: it was referenced by digest or committed from a container.
    Pinned,
    /// The registry could not be queried.
    Unknown,
}
