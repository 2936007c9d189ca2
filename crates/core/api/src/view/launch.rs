//! Launches: requests that create or upgrade a workload, after fetching its images if the cluster lacks them.

use super::{ChangeSummary, ContainerRequest, JobRequest, Login, UpgradeRequest};
use crate::{image::ImageRecord, primitives::name::Name, spec::PublishedPort};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A request to create or upgrade a workload, which fetches the workload's images first if necessary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LaunchRequest {
    /// The change to make once the images are in the cluster.
    pub workload: LaunchWorkload,
    /// When to fetch an image.
    #[serde(default)]
    pub pull: PullPolicy,
    /// The credentials for the registry of the first container's image. If absent, the pull is anonymous.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<Login>,
    /// Fails unless the first container's image is for this platform, such as `linux/amd64`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub platform: Option<String>,
    /// Publishes the ports that a new container's image exposes, and the ports listed here, unless they are published already.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub publish_exposed: Option<Vec<PublishedPort>>,
}

impl LaunchRequest {
    /// The path that the request is posted to.
    pub const PATH: &str = "/v1/launch";

    /// Creates a request that fetches missing images anonymously.
    pub const fn new(workload: LaunchWorkload) -> Self {
        Self { workload, pull: PullPolicy::Missing, login: None, platform: None, publish_exposed: None }
    }
}

/// The change that a launch makes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LaunchWorkload {
    /// Creates a container.
    Container(Box<ContainerRequest>),
    /// Creates a job.
    Job(Box<JobRequest>),
    /// Upgrades a job.
    Upgrade {
        /// The job's name.
        job: Name,
        /// The changes to the job.
        request: Box<UpgradeRequest>,
    },
}

impl LaunchWorkload {
    /// Whether the request only asks what would be done.
    pub const fn is_dry_run(&self) -> bool {
        match self {
            Self::Container(request) => request.dry_run,
            Self::Job(request) => request.dry_run,
            Self::Upgrade { request, .. } => request.dry_run,
        }
    }

    /// Returns the images that the request names, starting with the first container's. A job's base may also be a container.
    pub fn images(&self) -> Vec<&str> {
        match self {
            Self::Container(request) => request.spec.template.containers.iter().map(|one| one.image.name.as_str()).collect(),
            Self::Job(request) => {
                let others = request.template.iter().flat_map(|template| template.containers.iter().skip(1));
                [request.base.as_str()].into_iter().chain(others.map(|one| one.image.name.as_str())).collect()
            }
            Self::Upgrade { request, .. } => {
                let edited = request.edit.iter().flat_map(|edit| &edit.to.template.containers).skip(request.image.iter().len());
                let new = edited.filter(|one| one.image.digest.is_none()).map(|one| one.image.name.as_str());
                request.image.as_deref().into_iter().chain(new).filter(|_| request.rollback.is_none()).collect()
            }
        }
    }
}

/// When a launch fetches an image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum PullPolicy {
    /// Always pull, in case the registry has a newer image. A base system that exists is not built again.
    Always,
    /// Fetch only an image that the cluster lacks.
    #[default]
    Missing,
    /// Fail with the reason `no_image` if the cluster lacks an image.
    Never,
}

/// The response to a launch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LaunchResponse {
    /// The name of the container or job.
    pub name: Name,
    /// The images that the operation fetches before it makes the change. If there are none, the change has been made.
    pub fetching: Vec<String>,
    /// The summary of the change.
    #[serde(flatten)]
    pub changed: ChangeSummary,
}

/// The `value` in the result of a `launch` operation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaunchResult {
    /// The images that were fetched. They stay in the cluster even if the launch failed.
    #[serde(default)]
    pub images: Vec<ImageRecord>,
    /// Whether the change was made.
    #[serde(default)]
    pub applied: bool,
    /// The id of the `rollout` operation that an upgrade started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollout: Option<String>,
}
