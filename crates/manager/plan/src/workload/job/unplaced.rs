//! Explains why the slots of a job fit on no server.

use super::{
    Draft, Groups, Job, PlacementInputs,
    data_homes::homes,
    place::{count_slots, scheduling_request},
};
use crate::{
    planner::cluster_view::ClusterView,
    schedule::{PlacementFailure, SchedulingContext, Slot, SlotCounts, explain, fleet::Fleet},
    storage::locality::slot_affinities,
    workload::template::{effective_revision, template_of},
};
use api::{plan::Waiting, spec::ClaimedVolumes};

/// Records why each unplaced slot fits on no server. Call it after all placement is done, so that the figures match the final
/// plan.
pub(crate) fn explain_waiting(draft: &mut Draft<'_>, view: &ClusterView<'_>, fleet: &Fleet<'_>, groups: &Groups) {
    let (mut common, mut counts) = (None, None);
    for slot in std::mem::take(&mut draft.unplaced) {
        let counts = &*counts.get_or_insert_with(|| draft.slot_counts(view));
        let why = |slot| explain_with(PlacementInputs { view, fleet, groups }, draft.job(), slot, counts).reasons;
        let own = !draft.homes(view, slot).is_empty() || draft.spec.claimed != ClaimedVolumes::default();
        let reasons = if own { why(slot) } else { common.get_or_insert_with(|| why(0)).clone() };
        draft.plan.waiting.push(Waiting { slot, reasons, after: None, paused: false });
    }
    draft.plan.waiting.sort_by_key(|waiting| waiting.slot);
}

/// Explains why no server fits a new instance of this slot. Slot 0 stands for any slot that has no data yet.
pub(crate) fn explain_unplaced(inputs: PlacementInputs<'_, '_>, job: Job<'_>, slot: u32) -> PlacementFailure {
    explain_with(inputs, job, slot, &count_slots(inputs.view, job))
}

fn explain_with(
    PlacementInputs { view, fleet, groups }: PlacementInputs<'_, '_>,
    job: Job<'_>,
    slot: u32,
    slot_counts: &SlotCounts,
) -> PlacementFailure {
    let target = effective_revision(job.spec, Some(job.plan));
    let mut request = scheduling_request(PlacementInputs { view, fleet, groups }, job.spec, target);
    request.affinities = slot_affinities(view.state, job.spec, template_of(job.spec, target).unwrap_or(&job.spec.template), slot);
    let slot = Slot { homes: homes(view, job, slot), ..Slot::default() };
    explain(SchedulingContext { fleet, request: &request, slot_counts }, &slot)
}
