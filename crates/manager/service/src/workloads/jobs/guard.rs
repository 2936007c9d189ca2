//! Judges the trials of guarded upgrades, and records a failure so that the planner rolls the upgrade back.

use crate::workloads::traffic::Traffic;
use admit::Actor;
use api::{
    Name, Result,
    object::{ObjectKind, ObjectRef},
    operation::OperationKind,
    spec::{GuardFailure, JobSpec},
};
use cluster::{CachedState, Cluster};
use plan::traffic::guard::trial;

/// Whether an operation is upgrading a job, or changing its stack.
pub(crate) fn is_changing(cached: &CachedState, job: &Name) -> bool {
    operation::in_progress(cached, OperationKind::Rollout).any(|one| one.view.target.name == job.as_str())
        || crate::deployments::stacks::is_being_applied(cached, &ObjectRef::new(ObjectKind::Job, job))
}

/// Whether an operation is in progress that may be upgrading a job. Without one, there is no trial to look for.
pub fn may_have_trials(cached: &CachedState) -> bool {
    [OperationKind::Rollout, OperationKind::StackApply]
        .into_iter()
        .any(|kind| operation::in_progress(cached, kind).next().is_some())
}

/// Reads the counters of each trial once, and records the failures that they show.
pub async fn judge_trials(cluster: &Cluster, traffic: &Traffic) -> Result<()> {
    let (state, actor) = (cluster.state(), Actor::system("guard"));
    let trials: Vec<_> = state.jobs.values().filter_map(|spec| Some((&spec.name, trial(&state, spec)?))).collect();
    for (name, own) in trials {
        let Some(message) = own.failure(&traffic.trial_counters(&state, name, &own).await) else { continue };
        let verdict = Some(GuardFailure { upgrade: own.started, message });
        let recorded = cluster.transact(&actor, false, |txn| {
            let state = txn.state();
            let spec = state.jobs.get(name).filter(|spec| trial(&state, spec).as_ref() == Some(&own));
            spec.map_or(Ok(()), |spec| txn.put(&JobSpec { guard_failure: verdict.clone(), ..JobSpec::clone(spec) }))
        });
        recorded.await?;
    }
    Ok(())
}
