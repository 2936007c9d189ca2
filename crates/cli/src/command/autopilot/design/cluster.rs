//! What the cluster has already, including what earlier runs have left in the application's stack.

use api::{Error, Name, Result, object::ObjectKind, spec::JobDefinition, stack::StackObject};
use compose::translate::PROJECT_LABEL;
use serde::Deserialize as _;

/// The start of the annotations in which the main job remembers the flags.
pub const PREFIX: &str = "autopilot/";
/// The annotation that marks the main job, and says what it was made from.
pub const SOURCE: &str = "autopilot/source";
/// The origin of an application that is made from a Compose file.
pub const COMPOSE_ORIGIN: &str = "Compose file";

pub struct ClusterFacts {
    /// The objects of the application's stack, as an export has them.
    pub own: Vec<StackObject>,
    /// Every object that a stack could hold. These include the data that a deleted stack has left.
    pub all: Vec<StackObject>,
    /// The server for new data.
    pub data_server: Name,
}

impl ClusterFacts {
    /// Returns the main job of the previous run.
    pub fn main_job(&self) -> Option<&StackObject> {
        self.own.iter().find(|object| object.kind == ObjectKind::Job && object.annotations.contains_key(SOURCE))
    }

    /// Returns the definition of the previous run's main job.
    pub fn main_definition(&self) -> Option<JobDefinition> {
        JobDefinition::deserialize(&self.main_job()?.spec).ok()
    }

    /// Returns the stack's objects of one kind.
    pub fn owned(&self, kind: impl Into<ObjectKind>) -> impl Iterator<Item = &StackObject> {
        let kind = kind.into();
        self.own.iter().filter(move |object| object.kind == kind)
    }

    /// Finds an object in the whole cluster.
    pub fn find(&self, kind: impl Into<ObjectKind>, name: &str) -> Option<&StackObject> {
        let kind = kind.into();
        self.all.iter().find(|object| object.kind == kind && object.name == name)
    }

    /// Returns the name of the image that one of the stack's jobs runs.
    pub fn image_of(&self, job: &Name) -> Option<&str> {
        let found = self.owned(ObjectKind::Job).find(|object| object.name == job.as_str())?;
        found.spec["template"]["containers"][0]["image"]["name"].as_str()
    }

    /// Fails if applying the application would replace another one. `is_named` tells whether the user has given the name, and so
    /// means this stack.
    pub fn check_origin(&self, name: &Name, origin: &str, is_named: bool) -> Result<()> {
        let is_project = |job: &StackObject| !job.spec["template"]["labels"][PROJECT_LABEL].is_null();
        let mut workloads = self.owned(ObjectKind::Job).chain(self.owned(ObjectKind::Container));
        match self.main_job().and_then(|job| job.annotations.get(SOURCE)) {
            Some(before) if before != origin && !is_named => {
                Err(Error::conflict(format!("the application {name} was made from another source: {before}"))
                    .hint(format!("choose another name with --name, or replace it with --name {name}")))
            }
            None if workloads.any(|job| origin != COMPOSE_ORIGIN || !is_project(job)) => {
                Err(Error::conflict(format!("stack {name} was not made by Autopilot, and would lose its objects"))
                    .hint("choose another name with --name"))
            }
            _ => Ok(()),
        }
    }
}
