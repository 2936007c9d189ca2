//! Summarises the instances of large jobs, so that a diagnosis or a count need not visit them all.
//!
//! *Invariant:* a summary changes no result. It is used only with the plan, reports and liveness that it was made from. With any
//! other, the job's placements are read one by one.

mod state;

use crate::{
    Name,
    cluster::server::Liveness,
    plan::{JobPlan, Wanted},
    report::{Health, Phase, Report},
};
use imbl::{OrdMap, OrdSet};
use std::sync::Arc;

/// The summaries of all large jobs, and what they were made from. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct JobSummaries {
    jobs: OrdMap<Name, Arc<Summary>>,
    plans: OrdMap<Name, Arc<JobPlan>>,
    reports: OrdMap<Name, Arc<Report>>,
    liveness: OrdMap<Name, Liveness>,
}

#[derive(Clone, Debug, Default)]
struct Summary {
    /// The slots, grouped by the conditions of their instances.
    groups: Vec<(Vec<Condition>, OrdSet<u32>)>,
    /// The number of instances that should run on each server.
    servers: OrdMap<Name, usize>,
}

/// Everything about an instance that its diagnosis and the verdict on its job depend on, unless it is an exception.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Condition {
    wanted: Wanted,
    revision: u32,
    is_lost: bool,
    /// The phase, the health, and whether the exit code is 0.
    reported: Option<(Phase, Health, bool)>,
    /// Whether the diagnosis also depends on the time, or on an ordered stop or start.
    is_exception: bool,
}
