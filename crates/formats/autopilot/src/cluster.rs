//! What the cluster has already, including what earlier runs have left in the application's stack.

use api::{
    Error, Name, Result,
    cluster::server::ServerSpec,
    object::ObjectKind,
    resource::Kind,
    spec::JobDefinition,
    stack::{StackBuild, StackObject, StackOrigin},
    volume::unprotected::Finding,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The start of the annotations in which the main job remembers the flags.
pub const PREFIX: &str = "autopilot/";
/// The annotation that marks the main job, and says what it was made from.
pub const SOURCE: &str = StackOrigin::ANNOTATION;
/// The annotation that marks the config with the [`Commands`].
pub const COMMANDS: &str = "autopilot/commands";
/// The annotation of a volume that has taken over an instance's data. Its value is the [`Finding`] as JSON.
pub const FOUND: &str = "autopilot/found";

/// The origin of an application that is built from a folder or a commit.
pub const FOLDER: &str = "Dockerfile";
/// The start of the origin of an application that is made from an image. Origins are stored in [`SOURCE`], so they never change.
pub const IMAGE_PREFIX: &str = "image ";

/// Whether an application of this origin consists of one image, so that its stack can be worked out again without the source.
pub fn is_one_image(origin: &str) -> bool {
    origin == FOLDER || origin.starts_with(IMAGE_PREFIX)
}

/// The objects of the application's stack, as an export has them.
#[derive(Clone, Default)]
pub struct Deployed(pub Vec<StackObject>);

/// The settings that may contain passwords. A config remembers them, because every role can read annotations.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Commands {
    pub processes: crate::source::Processes,
    /// The values of `--schedule`.
    pub schedules: Vec<String>,
    /// The values of `--build-arg`.
    pub build_args: Vec<String>,
    /// The variables and build arguments that have changed since the image was built with them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unbuilt: BTreeSet<String>,
}

/// An instance of one of the application's jobs.
pub struct Instance {
    pub job: String,
    pub slot: u32,
    pub server: Name,
    /// The data that it has outside its volumes.
    pub findings: Vec<Finding>,
}

pub struct ClusterFacts {
    pub own: Deployed,
    /// Every database and volume that a stack could hold. These include the data that a deleted stack has left.
    pub all: Vec<StackObject>,
    /// The names of all backups in the project.
    pub backups: Vec<String>,
    /// The values of the stack's secrets in Base64, by name.
    pub secrets: BTreeMap<String, String>,
    /// The number that the stack's next revision will have.
    pub next_revision: u32,
    /// What the stack's current revision was built from.
    pub build: Option<StackBuild>,
    /// The server for new data.
    pub data_server: Name,
    pub redundancy: Redundancy,
    /// Whether the caller may create backups.
    pub may_back_up: bool,
    /// The passphrase for backups whose client can keep none: the one in the application's secret, or else a random one.
    pub kept_passphrase: String,
    /// The application's instances, ordered by job and slot.
    pub instances: Vec<Instance>,
    /// The Debian release that the data or the image of each of the application's workloads has, by name.
    pub releases: BTreeMap<String, &'static str>,
}

/// What the cluster offers to an application that has to survive the loss of a server.
#[derive(Default)]
pub struct Redundancy {
    /// The live servers that take new work, oldest first.
    pub servers: Vec<Name>,
    /// Whether a manager can lead after the loss of any one server.
    pub has_spare_manager: bool,
    /// The web server of the application's sites, if it exists, and whether it has a floating IP.
    pub webserver: Option<(String, bool)>,
    /// A GlusterFS pool that the project may use. Other shared storage stops with one of its servers.
    pub pool: Option<Name>,
}

/// Chooses the server for new data among the live ones. The oldest is the least likely to be removed again.
pub fn data_server<'a>(live: impl Iterator<Item = &'a ServerSpec>) -> Result<Name> {
    let oldest = live.filter(|server| server.takes_workloads()).min_by_key(|server| server.joined);
    oldest.map(|server| server.name.clone()).ok_or_else(|| Error::not_placed("no server is available"))
}

impl Deployed {
    /// Returns the main job of the previous run.
    pub fn main_job(&self) -> Option<&StackObject> {
        self.of_kind(ObjectKind::Job).find(|object| object.annotations.contains_key(SOURCE))
    }

    /// Returns the definition of the previous run's main job.
    pub fn main_definition(&self) -> Option<JobDefinition> {
        JobDefinition::deserialize(&self.main_job()?.spec).ok()
    }

    /// Returns what the application was made from, such as `image nginx`.
    pub fn origin(&self) -> Option<&str> {
        self.main_job()?.annotations.get(SOURCE).map(String::as_str)
    }

    /// Returns the stack's objects of one kind.
    pub fn of_kind(&self, kind: impl Into<ObjectKind>) -> impl Iterator<Item = &StackObject> {
        let kind = kind.into();
        self.0.iter().filter(move |object| object.kind == kind)
    }

    pub(crate) fn commands(&self) -> Commands {
        let config = self.of_kind(Kind::Config).find(|object| object.annotations.contains_key(COMMANDS));
        config.and_then(|config| api::json::from_str(config.spec["text"].as_str()?).ok()).unwrap_or_default()
    }
}

impl ClusterFacts {
    /// Finds a database or a volume in the whole project.
    pub fn find(&self, kind: impl Into<ObjectKind>, name: &str) -> Option<&StackObject> {
        let kind = kind.into();
        self.all.iter().find(|object| object.kind == kind && object.name == name)
    }
}
