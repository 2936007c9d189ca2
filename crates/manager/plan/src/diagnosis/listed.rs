//! Completes a diagnosis for lists with the problems that the instances' own checks miss: a site that fails its visitors, data
//! that cannot be written, and a schedule that is behind.
//!
//! *Invariant:* waits and rollouts do not read these results, because the fault may lie outside the workload.

use super::{
    due_work,
    instance::of_instances,
    writes::{unwritable_mount, unwritable_volume},
};
use crate::storage::volume;
use api::{
    ClusterState, Name, Timestamp,
    plan::{Owner, Placement},
    spec::{JobSpec, PodTemplate},
    view::{InstanceDiagnosis, InstanceState, JobDiagnosis, JobState, ProblemKind},
};
use std::collections::BTreeSet;

/// Returns the diagnosis that lists show for a placed container or instance.
pub fn instance(state: &ClusterState, owner: Owner<'_>, placement: &Placement, own: InstanceDiagnosis) -> InstanceDiagnosis {
    let fails = || match owner {
        Owner::Container(name) => container_fails(state, name),
        Owner::Job(name) => {
            state.site_faults.get(name).into_iter().flatten().any(|fault| fault.involves_instance(name, placement.slot))
                || state.jobs.get(name).is_some_and(|spec| cannot_write(state, &spec.template, &placement.server))
        }
    };
    if own.is_healthy() && fails() {
        InstanceDiagnosis { state: InstanceState::Unhealthy, problem: Some(ProblemKind::Failing) }
    } else {
        own
    }
}

/// Returns the diagnosis that lists show for a job. It visits the instances only if the job has one of this module's problems.
pub fn job(state: &ClusterState, spec: &JobSpec, own: JobDiagnosis, now: Timestamp) -> JobDiagnosis {
    if !job_fails(state, spec, now) {
        return own;
    }
    let owner = Owner::Job(&spec.name);
    let all = state.job_plans.get(&spec.name).into_iter().flat_map(|plan| of_instances(state, plan, now));
    let healthy = all.filter(|(one, found)| instance(state, owner, one, found.diagnosis).is_healthy());
    let slots: BTreeSet<u32> = healthy.map(|(one, _)| one.slot).collect();
    JobDiagnosis {
        state: if matches!(own.state, JobState::Running | JobState::Scheduled) { JobState::Failing } else { own.state },
        problem: own.problem.or(Some(ProblemKind::Failing)),
        healthy: own.healthy.min(u32::try_from(slots.len()).unwrap_or(u32::MAX)),
    }
}

/// Whether a job that is not stopped has one of this module's problems.
pub fn job_fails(state: &ClusterState, spec: &JobSpec, now: Timestamp) -> bool {
    let has_unwritable_data = || {
        spec.template.containers.iter().any(|container| !container.mounts.is_empty())
            && state.servers_of_job(&spec.name).keys().any(|server| cannot_write(state, &spec.template, server))
    };
    !spec.stopped
        && (state.site_faults.contains_key(&spec.name)
            || has_unwritable_data()
            || due_work::of_schedule(state, spec, now).is_some())
}

/// Whether a standalone container has one of this module's problems. A database's primary has the database's name.
pub fn container_fails(state: &ClusterState, name: &Name) -> bool {
    let placement = state.container_plans.get(name).and_then(|plan| plan.placement.as_ref());
    state.site_faults.contains_key(name)
        || state.unwritable_databases.contains(name)
        || state.containers.get(name).zip(placement).is_some_and(|(spec, one)| cannot_write(state, &spec.template, &one.server))
}

fn cannot_write(state: &ClusterState, template: &PodTemplate, server: &Name) -> bool {
    volume::local(state, template).any(|name| unwritable_volume(state, name, server).is_some())
        || unwritable_mount(state, template, server).is_some()
}
