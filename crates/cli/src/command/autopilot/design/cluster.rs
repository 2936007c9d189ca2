//! What the cluster has already, including what earlier runs have left in the application's stack.

use api::{
    Name,
    object::ObjectKind,
    spec::JobDefinition,
    stack::{StackObject, StackOrigin},
};
use serde::Deserialize as _;

/// The start of the annotations in which the main job remembers the flags.
pub const PREFIX: &str = "autopilot/";
/// The annotation that marks the main job, and says what it was made from.
pub const SOURCE: &str = StackOrigin::ANNOTATION;

pub struct ClusterFacts {
    /// The objects of the application's stack, as an export has them.
    pub own: Vec<StackObject>,
    /// Every object that a stack could hold. These include the data that a deleted stack has left.
    pub all: Vec<StackObject>,
    /// The server for new data.
    pub data_server: Name,
    /// Whether the caller may create backups.
    pub may_back_up: bool,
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
}
