//! Recognises the jobs that need no change, which is cheaper than planning them.

use super::{Groups, Job, availability, data_homes, eviction_reason, task};
use crate::{
    planner::cluster_view::{ClusterView, ObservedState},
    workload::{
        slots::Slots,
        template::{effective_revision, is_completed, is_rollout_finished},
    },
};
use api::{
    cluster::slot_classes::SlotClasses,
    plan::{JobPlan, Wanted},
};
use std::collections::BTreeSet;

/// Whether the job needs no change, so that planning can skip it. It is safe to return `false` when in doubt, because
/// `Draft::reconcile` then runs and changes nothing.
pub(super) fn is_steady(
    view: &ClusterView<'_>,
    groups: &Groups,
    Job { spec, plan }: Job<'_>,
    classes: Option<&SlotClasses>,
) -> bool {
    let wanted = &Slots::of(view.state, spec);
    if spec.is_task() || plan.task.is_some() || plan.hold.is_some() {
        return spec.run.is_some()
            && plan.task.as_ref().is_some_and(|task| task.ended.is_some())
            && plan.placements.iter().all(|one| wanted.contains(one.slot) && task::is_kept(view, groups, spec, one));
    }
    if plan.placements.len() != wanted.count() as usize || availability::lacks_first_available(spec, plan) {
        return false;
    }
    let sampled = classes.map(|classes| {
        let slots: BTreeSet<u32> = classes.open.iter().copied().chain(classes.samples()).collect();
        JobPlan {
            placements: slots.into_iter().flat_map(|slot| plan.placements.in_slot(slot)).cloned().collect(),
            ..plan.clone()
        }
    });
    are_instances_steady(view, groups, Job { spec, plan: sampled.as_ref().unwrap_or(plan) }, wanted)
}

/// Whether nothing waits, and each instance is alone in a wanted slot and can stay as it is. Slots may lack an instance.
pub(crate) fn are_instances_steady(view: &ClusterView<'_>, groups: &Groups, Job { spec, plan }: Job<'_>, wanted: &Slots) -> bool {
    let quiet = plan.waiting.is_empty() && plan.failures.is_empty() && plan.task.is_none() && plan.hold.is_none();
    let target = effective_revision(spec, Some(plan));
    if !quiet || !is_rollout_finished(spec, plan) || !data_homes::are_recorded(view, spec, plan) {
        return false;
    }
    if spec.update.min_ready.0 == 0 && !plan.ready.is_empty() {
        return false;
    }
    let mut previous = None;
    plan.placements.iter().all(|placement| {
        previous.replace(placement.slot) != Some(placement.slot)
            && wanted.contains(placement.slot)
            && placement.wanted == Wanted::Run
            && (placement.revision == target || spec.update.keeps(placement.slot))
            && !spec.replaced.contains(&placement.id)
            && !spec.awaits_start(placement)
            && placement.belongs_to(spec.created)
            && match view.observe(placement) {
                ObservedState::Serving => availability::has_min_ready(spec, plan, placement),
                ObservedState::Completed => is_completed(plan, placement.slot, target),
                _ => false,
            }
            && eviction_reason(view, groups, spec, placement).is_none()
    })
}
