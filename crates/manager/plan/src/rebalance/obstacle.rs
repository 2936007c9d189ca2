//! The reasons why no instance of a job may be moved for the sake of balance.

use crate::{
    planner::cluster_view::ClusterView,
    storage::locality,
    workload::{
        job::{Groups, Job, are_instances_steady, eviction_reason},
        slots::Slots,
        template::{effective_revision, is_completed, is_rollout_finished, template_of},
    },
};
use api::{
    ClusterState,
    plan::JobPlan,
    spec::{JobSpec, PodTemplate, Strategy},
};

/// Returns the template that a job's instances run.
pub(super) fn active_template(job: Job<'_>) -> &PodTemplate {
    template_of(job.spec, effective_revision(job.spec, Some(job.plan))).unwrap_or(&job.spec.template)
}

/// Whether a slot has run to completion. Such a slot does not move, and does not count towards the job's balance.
pub(super) fn has_completed(job: Job<'_>, slot: u32) -> bool {
    is_completed(job.plan, slot, effective_revision(job.spec, Some(job.plan)))
}

/// Returns a job with its plan if its instances may move, and otherwise the reason.
pub(super) fn movable<'a>(view: &ClusterView<'a>, groups: &Groups, spec: &'a JobSpec) -> Result<Job<'a>, String> {
    if let Some(reason) = rule_obstacle(view.state, spec) {
        return Err(reason);
    }
    let plan: &JobPlan = view.state.job_plans.get(&spec.name).ok_or_else(|| "it has no instances yet".to_owned())?;
    let job = Job { spec, plan };
    template_obstacle(view.state, job).or_else(|| current_obstacle(view, groups, job)).map_or(Ok(job), Err)
}

fn rule_obstacle(state: &ClusterState, spec: &JobSpec) -> Option<String> {
    if let Some((kind, owner)) = state.owners.get(&spec.name) {
        return Some(format!("it belongs to {} {owner}", kind.as_str()));
    }
    if let Some(group) = &spec.placement.group {
        return Some(format!("its group {group} shares one server"));
    }
    let reasons = [
        (spec.is_task(), "it is a task, and a move would repeat its work"),
        (spec.placement.global, "it has one instance on each server"),
        (spec.update.is_exclusive(), "a replacement may not run beside the instance that it replaces"),
        (spec.placement.selects_instances() || !spec.placement.prefer.is_empty(), "its own rules rank the servers"),
        (spec.is_idle() || spec.count == 0, "it has no instances"),
        (spec.placement.strategy == Strategy::Binpack, "its strategy binpack uses as few servers as possible"),
    ];
    reasons.into_iter().find_map(|(holds, reason)| holds.then(|| reason.to_owned()))
}

fn template_obstacle(state: &ClusterState, job: Job<'_>) -> Option<String> {
    let template = active_template(job);
    let data = Vec::from_iter(locality::sources(state, template));
    if !data.is_empty() {
        return Some(format!("its instances stay with their data: {}", data.join(", ")));
    }
    let reasons = [
        (!job.plan.homes.is_empty(), "its instances stay with the data of an earlier revision"),
        (template.attachments.iter().any(|one| one.address.is_some()), "a replacement could not have its fixed address"),
        (job.spec.count == 1 && template.volumes().next().is_some(), "a replacement would be a second user of its volume"),
    ];
    reasons.into_iter().find_map(|(holds, reason)| holds.then(|| reason.to_owned()))
}

/// Returns the obstacle that lasts only until the planner has finished other work on the job.
fn current_obstacle(view: &ClusterView<'_>, groups: &Groups, job: Job<'_>) -> Option<String> {
    let Job { spec, plan } = job;
    if !is_rollout_finished(spec, plan) {
        return Some("an upgrade is in progress".to_owned());
    }
    // A completed slot needs no instance, so it does not matter whether its instance is lost or gone.
    let (wanted, mut running) = (Slots::of(view.state, spec), plan.clone());
    running.placements.retain(|one| !has_completed(job, one.slot));
    let open = wanted.iter().filter(|slot| !has_completed(job, *slot)).count();
    if running.placements.len() == open && are_instances_steady(view, groups, Job { spec, plan: &running }, &wanted) {
        return (open == 0).then(|| "all its instances have completed".to_owned());
    }
    let leaving = plan.placements.iter().find_map(|one| eviction_reason(view, groups, spec, one));
    Some(match leaving {
        Some(cause) => format!("some of its instances have to move anyway, because {cause}"),
        None => "some of its instances are waiting, starting, stopping or unhealthy".to_owned(),
    })
}
