//! Decides what the commands of a Compose project do to its stack. The client only describes the files and the flags.

pub mod down;
mod run;
#[cfg(test)]
mod tests;
pub mod up;

use super::export;
use api::{
    ClusterState, Name,
    object::{ObjectKind, ObjectRef},
    spec::JobSpec,
};

/// The objects that a stack owns.
pub struct Members<'a> {
    pub objects: Vec<ObjectRef>,
    /// The specs of the jobs among the objects.
    pub jobs: Vec<&'a JobSpec>,
}

impl<'a> Members<'a> {
    pub fn of(state: &'a ClusterState, stack: &Name) -> Self {
        let objects = export::members(state, stack);
        let names = objects.iter().filter(|object| object.kind == ObjectKind::Job);
        let jobs = names.filter_map(|object| state.jobs.get(object.name.as_str())).map(|job| &**job).collect();
        Self { objects, jobs }
    }
}
