//! What controllers rely on: finalizers, garbage collection, Leases, Events, and the status of built-in kinds.

mod collector;
mod marks;
mod owners;
mod steps;
mod writes;

pub use collector::Collector;
pub(super) use marks::{Propagation, added_by_controllers, edit_list, stage_mark};
pub(super) use writes::{apply_default_class, check_request, check_status, prepare, stage_terminating_workload};
