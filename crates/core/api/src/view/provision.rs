//! The requests that create and move managed services, and their responses.

use super::ChangeSummary;
use crate::Name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The query parameters for creating a managed service.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ProvisionQuery {
    /// The service's name. Default: the first free name such as `postgresql1` or `haproxy2`.
    pub name: Option<Name>,
    /// For a database without an image: the major version of its engine. Default: the oldest that Roost builds.
    pub engine_version: Option<String>,
    /// For a load balancer or web server: accept backends whose job, container or service does not exist yet.
    pub allow_missing: bool,
    /// Report what would be done, without changing anything.
    pub dry_run: bool,
}

/// What the manager has chosen for a managed service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Provisioned {
    /// The service's name.
    pub name: Name,
    /// The names of its images.
    pub images: Vec<String>,
    /// Whether an image has to be built first. The request is then carried out by `operation`, which can take minutes.
    pub building: bool,
    /// The summary of the change.
    #[serde(flatten)]
    pub changed: ChangeSummary,
}

/// A request to move a load balancer or web server to other servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ProxyMoveRequest {
    /// The complete list of servers. The first is the preferred holder of a floating IP.
    pub servers: Vec<Name>,
}
