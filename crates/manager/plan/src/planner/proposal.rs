//! The result of one planning pass: which plans change, and how.

use api::{
    ClusterState, Name, Span,
    cluster::event::{EventReason, ObjectKind},
    plan::{ContainerPlan, JobPlan},
};
use std::sync::Arc;

/// All changes that one planning pass wants written to the store. It is empty when nothing has to change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Proposal {
    /// The new plans of jobs. `None` deletes the plan, because the job and all its instances are gone.
    pub jobs: Vec<(Name, Option<JobPlan>)>,
    /// The new plans of standalone containers. `None` deletes the plan.
    pub containers: Vec<(Name, Option<ContainerPlan>)>,
    /// The `run --rm` containers whose process has exited. Their specs are deleted too.
    pub remove_containers: Vec<Name>,
    /// The next free instance id after this proposal is written.
    pub next_instance: u64,
    /// Messages for the event log that describe the changes.
    pub notes: Vec<Note>,
    /// The delay after which the planner must run again even without a new report, because a deadline, back-off or interval ends.
    pub requeue_after: Option<Span>,
}

/// One message for the event log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// The kind of object that the message is about.
    pub kind: ObjectKind,
    /// The name of the object that the message is about.
    pub name: String,
    /// What happened.
    pub reason: EventReason,
    /// The text of the event, such as `web/2 → s1, web/5 → s3: s2 lost`.
    pub message: String,
}

impl Proposal {
    /// Whether the proposal changes nothing, and so need not be written.
    pub fn is_empty(&self) -> bool {
        self.jobs.is_empty() && self.containers.is_empty() && self.remove_containers.is_empty()
    }
}

/// Returns the cluster state as it will be once the proposed plan changes are stored. Tests, the plan checker and dry runs use
/// this.
pub fn apply(state: &ClusterState, proposal: &Proposal) -> ClusterState {
    let mut next = state.clone();
    for (name, plan) in &proposal.jobs {
        match plan {
            Some(plan) => next.job_plans.insert(name.clone(), Arc::new(plan.clone())),
            None => next.job_plans.remove(name),
        };
    }
    for (name, plan) in &proposal.containers {
        match plan {
            Some(plan) => next.container_plans.insert(name.clone(), Arc::new(plan.clone())),
            None => next.container_plans.remove(name),
        };
    }
    for name in &proposal.remove_containers {
        next.containers.remove(name);
    }
    next.next_instance = proposal.next_instance;
    next
}

/// Inserts or replaces the plan for `name` in a proposal's list of plans.
pub(crate) fn set_plan<P>(plans: &mut Vec<(Name, Option<P>)>, name: &Name, plan: P) {
    match plans.iter_mut().find(|(known, _)| known == name) {
        Some((_, known)) => *known = Some(plan),
        None => plans.push((name.clone(), Some(plan))),
    }
}
