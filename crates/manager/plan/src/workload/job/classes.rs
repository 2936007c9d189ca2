//! Keeps the [`SlotClasses`] of a job up to date.
//!
//! *Invariant:* the planner treats all slots of a class alike, except for their order and the age of their instances. A rule that
//! tells such slots apart in another way must be added to `class_of` or `is_supported`.

use super::{Groups, Job, eviction_reason};
use crate::{
    network::lease,
    planner::cluster_view::{ClusterView, ObservedState},
    storage::locality::has_data,
    workload::{
        slots::Slots,
        template::{template_of, templates},
    },
};
use api::{
    Name,
    cluster::{
        server::Liveness,
        slot_classes::{InstanceState, SlotClass, SlotClasses},
        state::Baseline,
    },
    plan::{Placement, Wanted},
    spec::{JobSpec, NetworkMode},
};
use std::collections::BTreeSet;

/// A job with fewer placements has no classes, because their samples would be most of its slots.
const MIN_PLACEMENTS: usize = 4;

/// Returns the classes of a job's slots, or `None` if it is planned as a whole. `changed` are its slots that differ from those in
/// `baseline`.
pub(crate) fn classify(
    view: &ClusterView<'_>,
    name: &Name,
    baseline: Option<&Baseline>,
    changed: Option<&BTreeSet<u32>>,
) -> Option<SlotClasses> {
    let job = Job::stored(view.state, name).filter(|job| is_supported(view, *job))?;
    let wanted = Slots::of(view.state, job.spec);
    let known = baseline.and_then(|old| old.classes.get(name).zip(Job::stored(&old.state, name)));
    let (mut classes, mut slots) = (SlotClasses::default(), BTreeSet::new());
    if let Some((known, old)) = known.filter(|(_, old)| has_same_rules(old.spec, job.spec)) {
        let counts = [Slots::of(view.state, old.spec).count(), wanted.count()];
        slots.extend((counts[0].min(counts[1])..counts[0].max(counts[1])).map(|below| below + 1));
        slots.extend(changed.into_iter().flatten());
        classes.clone_from(known);
        for &slot in &slots {
            classes.open.remove(&slot);
            classes.remove(slot, old.plan.placements.in_slot(slot));
        }
    } else {
        slots = wanted.iter().chain(job.plan.placements.iter().map(|one| one.slot)).collect();
    }
    for slot in slots {
        let (own, is_wanted) = (job.plan.placements.in_slot(slot), wanted.contains(slot));
        match class_of(view, job.spec, own, is_wanted) {
            Some(class) => classes.insert(slot, class, own),
            None if is_wanted || !own.is_empty() => drop(classes.open.insert(slot)),
            None => {}
        }
    }
    Some(classes)
}

/// Whether a job's slots are interchangeable: none has data, a server, a place in an order or records of its own.
fn is_supported(view: &ClusterView<'_>, Job { spec, plan }: Job<'_>) -> bool {
    let (update, rules) = (&spec.update, &spec.placement);
    let has_order = update.is_exclusive() || update.recreate || update.keeps(1);
    let has_records = update.min_ready.0 > 0 || !plan.homes.is_empty() || !spec.requests.is_empty();
    let is_task = spec.is_task() || spec.history.iter().any(|past| spec.is_task_at(past.revision));
    plan.placements.len() >= MIN_PLACEMENTS
        && !(has_order || has_records || is_task || rules.global || rules.group.is_some())
        && !templates(spec).any(|own| own.persistent || own.network == NetworkMode::Host || has_data(view.state, own))
}

/// Whether `class_of` reads the same from both specs.
fn has_same_rules(old: &JobSpec, new: &JobSpec) -> bool {
    (old.created, old.revision, &old.placement, &old.replaced) == (new.created, new.revision, &new.placement, &new.replaced)
        && templates(old).eq(templates(new))
}

/// Returns the class of a slot with these placements, or `None` if it is empty or one of them needs attention.
fn class_of(view: &ClusterView<'_>, spec: &JobSpec, own: &[Placement], is_wanted: bool) -> Option<SlotClass> {
    let state_of = |one: &Placement| {
        let (should_run, observed) = (one.wanted == Wanted::Run, view.observe(one));
        let is_normal = match observed {
            ObservedState::Serving => true,
            ObservedState::Pending => !should_run || view.report(one).is_none_or(|report| report.exit_code.is_none()),
            ObservedState::Absent => should_run,
            _ => false,
        };
        let may_stay = || {
            is_wanted
                && !spec.replaced.contains(&one.id)
                && eviction_reason(view, &Groups::default(), spec, one).is_none()
                && template_of(spec, one.revision).is_none_or(|template| lease::has_leases(view.state, template, one))
        };
        let server = view.server(&one.server)?;
        let is_reported = server.liveness == Liveness::Alive && server.report.is_some();
        let state =
            InstanceState { revision: one.revision, should_run, is_serving: observed == ObservedState::Serving, is_reported };
        (is_normal && one.belongs_to(spec.created) && !one.power.off && (!should_run || may_stay())).then_some(state)
    };
    let instances: Vec<_> = own.iter().map(state_of).collect::<Option<_>>()?;
    (!own.is_empty()).then_some(SlotClass { is_wanted, instances })
}
