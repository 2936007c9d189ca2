//! Looks up the pod template of a job's revision, and computes the digest by which assignments refer to a template.

use api::{
    ClusterState,
    plan::{JobPlan, Rollout, RolloutState, SlotFailures, TaskStatus},
    spec::{JobDefinition, JobSpec, PodTemplate},
};
use sha2::{Digest, Sha256};
use std::{collections::BTreeSet, sync::Arc};

/// Returns the hex-encoded SHA-256 of the template's JSON, which identifies the template by its content.
pub fn template_digest(template: &PodTemplate) -> String {
    // All map keys in a template are strings, so serialisation cannot fail. If it did, the error text would still differ from any
    // valid JSON.
    let json = serde_json::to_vec(template).unwrap_or_else(|error| error.to_string().into_bytes());
    hex::encode(Sha256::digest(&json))
}

/// Returns the revision that a job's instances should run now: the one in the spec, or the previous one if the upgrade to it
/// failed.
pub fn effective_revision(spec: &JobSpec, plan: Option<&JobPlan>) -> u32 {
    let failed = plan
        .and_then(|plan| plan.rollout.as_ref())
        .filter(|rollout| rollout.to == spec.revision)
        .filter(|rollout| matches!(rollout.state, RolloutState::RollingBack | RolloutState::RolledBack));
    match failed {
        // A rollback is possible only while the old template is still in the job's history.
        Some(rollout) if template_of(spec, rollout.from).is_some() => rollout.from,
        _ => spec.revision,
    }
}

/// Returns the template of one revision of a job, or `None` if that revision is no longer in the job's history.
pub fn template_of(spec: &JobSpec, revision: u32) -> Option<&Arc<PodTemplate>> {
    if revision == spec.revision {
        return Some(&spec.template);
    }
    spec.history.iter().rev().find(|past| past.revision == revision).map(|past| &past.template)
}

/// Shortens the history of a job that has just got a new revision, oldest first. `active` is the revision that was in force before.
///
/// Every revision that an instance runs stays, because an agent removes an instance without a template. So does every revision
/// that the planner may return to.
pub fn trim_history(spec: &mut JobSpec, plan: Option<&JobPlan>, active: u32) {
    let mut needed = BTreeSet::from([active]);
    if let Some(plan) = plan {
        needed.extend(plan.placements.iter().map(|one| one.revision).chain(plan.kept_revision));
        needed.extend(plan.hold.as_ref().map(|hold| hold.from));
        needed.extend(plan.rollout.as_ref().map(last_good_revision));
    }
    while spec.history.len() > JobSpec::HISTORY_MAX {
        let Some(oldest) = spec.history.iter().position(|past| !needed.contains(&past.revision)) else { break };
        spec.history.remove(oldest);
    }
}

/// Returns the revision that the next upgrade returns to if it fails.
pub(crate) fn last_good_revision(rollout: &Rollout) -> u32 {
    if rollout.state == RolloutState::Done { rollout.to } else { rollout.from }
}

/// Returns the templates of all revisions that a job keeps.
pub(crate) fn templates(spec: &JobSpec) -> impl Iterator<Item = &Arc<PodTemplate>> {
    std::iter::once(&spec.template).chain(spec.history.iter().map(|past| &past.template))
}

/// Whether the slot has run to completion with this revision.
pub(crate) fn is_completed(plan: &JobPlan, slot: u32, revision: u32) -> bool {
    let from_slot = &plan.completed[plan.completed.partition_point(|done| done.slot < slot)..];
    from_slot.iter().take_while(|done| done.slot == slot).any(|done| done.revision == revision)
}

/// Returns the recent failures of a slot.
pub(crate) fn failures_of(plan: &JobPlan, slot: u32) -> Option<&SlotFailures> {
    plan.failures.binary_search_by_key(&slot, |failures| failures.slot).ok().map(|at| &plan.failures[at])
}

/// Returns the settings that a job has in force, without those of an upgrade that the planner has rolled back.
pub fn effective_definition(state: &ClusterState, spec: &JobSpec) -> JobDefinition {
    spec.definition_in_force(effective_revision(spec, state.job_plans.get(&spec.name).map(AsRef::as_ref)))
}

/// Returns the job with the settings of the revision that the planner has gone back to. Returns `None` if the job was not rolled
/// back, or has those settings already.
pub fn with_restored_settings(state: &ClusterState, spec: &JobSpec) -> Option<JobSpec> {
    let active = effective_revision(spec, state.job_plans.get(&spec.name).map(AsRef::as_ref));
    let mut settings = spec.past(active).filter(|_| spec.failed_settings.is_none())?.settings.clone()?;
    let address = settings.vip.as_ref().and_then(|vip| vip.address);
    let has_address = |other: &JobSpec| other.name != spec.name && other.vip.as_ref().is_some_and(|vip| vip.address == address);
    let is_of_vservice = api::resource::Vservice::all(&state.records).any(|(_, other)| other.address == address);
    // Another job or a virtual service may have taken the address since the upgrade released it.
    if address.is_some() && (is_of_vservice || state.jobs.values().any(|other| has_address(other))) {
        settings.vip.clone_from(&spec.vip);
    }
    let mut restored = JobSpec { failed_settings: Some(spec.settings()), ..spec.clone() };
    restored.set_settings(settings);
    Some(restored)
}

/// Returns the state of a job's newest revision, if it is a task that the planner has begun.
pub fn task_status<'a>(state: &'a ClusterState, spec: &JobSpec) -> Option<&'a TaskStatus> {
    state.job_plans.get(&spec.name)?.task.as_ref().filter(|status| status.revision == spec.revision && spec.is_task())
}

/// Whether the job has no upgrade pending or in progress.
pub(crate) fn is_rollout_finished(spec: &JobSpec, plan: &JobPlan) -> bool {
    match &plan.rollout {
        None => spec.revision == 1,
        Some(rollout) => {
            let ended = matches!(rollout.state, RolloutState::Done | RolloutState::RolledBack);
            ended && rollout.to == spec.revision && rollout.started >= spec.created
        }
    }
}
