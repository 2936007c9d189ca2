//! Evaluates each slot (numbered replica) of a job: which of its instances are kept, and whether it needs a new one.

use super::{Cause, Draft, Groups, Need, availability::has_min_ready};
use crate::{
    planner::cluster_view::{ClusterView, ObservedState},
    workload::template::{is_completed, template_of},
};
use api::{
    Name,
    cluster::server::Liveness,
    plan::{Placement, Wanted},
    spec::{JobSpec, TaintEffect},
};

/// An instance that should be running, on a server that is not lost.
pub(super) struct LiveInstance {
    /// The instance's position in the draft's placements.
    pub at: usize,
    pub observed: ObservedState,
    /// Whether the instance runs the revision that the job should run.
    pub current: bool,
    /// Whether the instance has to leave its server.
    pub must_move: bool,
}

/// The phase of a job's upgrade, as far as it affects a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UpgradePhase {
    /// No upgrade is in progress.
    None,
    /// The first batch is being monitored. Old instances keep running next to healthy new ones.
    FirstBatch,
    /// The first batch has passed monitoring, and the remaining instances are being replaced.
    LaterBatches,
}

/// The state of one slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SlotState {
    /// The slot has a ready instance of the target revision.
    Ready,
    /// The new instance is ready, and the old one is kept until the upgrade's monitoring period has elapsed.
    Monitored,
    /// The slot's instance is starting.
    Starting,
    /// The slot has no instance.
    Missing,
    /// The slot's instance is running, but its health checks fail.
    Unhealthy,
    /// The slot's instance has to leave its server.
    MustMove,
    /// The slot's instance does not run the revision that the job should run.
    Outdated,
}

/// The number of a job's slots in each state.
#[derive(Default)]
pub(super) struct SlotSummary {
    /// The number of slots that are ready or completed.
    pub serving: u32,
    /// The number of slots whose instance is starting.
    pub starting: u32,
    /// The number of slots whose new instance is being monitored next to the old one.
    pub monitored: u32,
    /// The number of slots that are stopping their old instance before the new one can be placed.
    pub stopping_first: u32,
    /// The number of slots that are waiting for a failure backoff or a start-order dependency.
    pub paused: u32,
    /// The number of instances that are kept for now but do not run the target revision.
    pub outdated: u32,
    /// The number of slots whose instance fails its health checks.
    pub unhealthy: u32,
}

impl SlotSummary {
    /// Counts `slots` slots in one state, each of which keeps `outdated` instances of other revisions.
    pub fn add(&mut self, state: SlotState, outdated: usize, slots: u32) {
        self.outdated += slots * u32::try_from(outdated).unwrap_or(1);
        self.serving += slots * u32::from(matches!(state, SlotState::Ready | SlotState::Monitored | SlotState::MustMove));
        self.monitored += slots * u32::from(state == SlotState::Monitored);
        self.starting += slots * u32::from(state == SlotState::Starting);
        self.unhealthy += slots * u32::from(state == SlotState::Unhealthy);
    }
}

/// Evaluates one slot from its instances, which are ordered oldest first. Returns the slot's state and the instances to keep,
/// starting with the one that determined the state. All others should be retired.
pub(super) fn evaluate(live: &[LiveInstance], upgrade: UpgradePhase) -> (SlotState, Vec<&LiveInstance>) {
    let newest = |fits: &dyn Fn(&LiveInstance) -> bool| live.iter().rev().find(|one| fits(one));
    if let Some(good) = newest(&|one| one.current && !one.must_move && one.observed == ObservedState::Serving) {
        return match newest(&|one| upgrade == UpgradePhase::FirstBatch && !one.current && one.observed == ObservedState::Serving)
        {
            Some(old) => (SlotState::Monitored, vec![good, old]),
            None => (SlotState::Ready, vec![good]),
        };
    }
    // During an upgrade, a new instance has until its deadline to become healthy.
    let patient = upgrade != UpgradePhase::None;
    let on_its_way = |one: &LiveInstance| match one.observed {
        ObservedState::Pending | ObservedState::Absent => true,
        ObservedState::Unhealthy => patient,
        _ => false,
    };
    if let Some(next) = newest(&|one| one.current && !one.must_move && on_its_way(one)) {
        let serving = newest(&|one| one.at != next.at && one.observed == ObservedState::Serving);
        let cover = serving.or_else(|| newest(&|one| one.at != next.at));
        return (SlotState::Starting, std::iter::once(next).chain(cover).collect());
    }
    let Some(cover) = newest(&|one| one.observed == ObservedState::Serving).or(live.last()) else {
        return (SlotState::Missing, Vec::new());
    };
    let verdict = match (cover.observed, cover.must_move) {
        (ObservedState::Unhealthy, _) => SlotState::Unhealthy,
        (_, true) => SlotState::MustMove,
        (_, false) => SlotState::Outdated,
    };
    (verdict, vec![cover])
}

/// The state that is accumulated while a job's slots are evaluated.
struct Evaluation<'a, 'f> {
    view: &'a ClusterView<'f>,
    groups: &'a Groups,
    slots: SlotSummary,
    /// The positions in the draft of the instances to keep.
    retained: Vec<usize>,
}

impl Draft<'_> {
    /// Evaluates every slot. Retires the instances that are not needed, and records the slots that need a new one.
    pub(super) fn evaluate_slots(&mut self, view: &ClusterView<'_>, groups: &Groups) -> SlotSummary {
        let mut order: Vec<usize> = (0..self.placements.len()).collect();
        order.retain(|at| self.placements[*at].wanted == Wanted::Run);
        order.sort_by_key(|at| (self.placements[*at].slot, self.placements[*at].id));
        let mut judging = Evaluation { view, groups, slots: self.summary_of_closed(), retained: self.surplus_to_keep(view) };
        judging.retained.extend(self.stopped_to_keep(view, groups));
        let mut rest = order.as_slice();
        for slot in Vec::from_iter(self.open_wanted()) {
            rest = &rest[rest.iter().take_while(|at| self.placements[**at].slot < slot).count()..];
            let length = rest.iter().take_while(|at| self.placements[**at].slot == slot).count();
            let (own, others) = rest.split_at(length);
            rest = others;
            self.evaluate_slot(&mut judging, slot, own);
        }
        self.retire_others(view, &judging.retained);
        judging.slots
    }

    fn evaluate_slot(&mut self, evaluation: &mut Evaluation<'_, '_>, slot: u32, own: &[usize]) {
        let Evaluation { view, groups, slots, retained } = evaluation;
        if is_completed(&self.plan, slot, self.revision_of_slot(slot)) {
            slots.serving += 1;
            return retained.extend(own.iter().copied().filter(|at| self.should_keep_completed(view, groups, *at)));
        }
        let mut live: Vec<LiveInstance> = own.iter().map(|at| self.live_instance(view, groups, *at)).collect();
        let lost: Vec<usize> = live.extract_if(.., |one| one.observed == ObservedState::Lost).map(|one| one.at).collect();
        let (verdict, kept) = evaluate(&live, self.upgrade_phase());
        retained.extend(kept.iter().map(|one| one.at));
        slots.add(verdict, kept.iter().filter(|one| !one.current).count(), 1);
        let cause = match (verdict, kept.first()) {
            (SlotState::Ready | SlotState::Monitored | SlotState::Starting, _) => return,
            (SlotState::Unhealthy, _) => Cause::Unhealthy,
            (SlotState::Outdated, _) => Cause::Outdated,
            (SlotState::MustMove, Some(one)) => match self.move_of(slot) {
                Some(moving) => Cause::Rebalanced(moving.target),
                None => Cause::Moved(self.placements[one.at].server.clone()),
            },
            (SlotState::MustMove | SlotState::Missing, _) => match lost.last() {
                Some(at) => Cause::Lost(self.placements[*at].server.clone()),
                None => Cause::New,
            },
        };
        if matches!(cause, Cause::Lost(_)) {
            // Keep the placement on the lost server until a replacement is placed, because the server may come back.
            retained.extend(lost.last());
        }
        self.needs.push(Need { slot, cause });
    }

    /// Whether to keep the instance of a slot that has run to completion. The instance is kept for its logs, unless it is
    /// outdated or has to leave its server.
    pub(super) fn should_keep_completed(&self, view: &ClusterView<'_>, groups: &Groups, at: usize) -> bool {
        let one = &self.placements[at];
        let there = matches!(view.observe(one), ObservedState::Completed | ObservedState::Lost);
        one.revision == self.target && there && eviction_reason(view, groups, self.spec, one).is_none()
    }

    fn live_instance(&self, view: &ClusterView<'_>, groups: &Groups, at: usize) -> LiveInstance {
        let placement = &self.placements[at];
        let moving = self.move_of(placement.slot);
        let is_on_trial = moving.is_some_and(|moving| moving.is_replacement(placement));
        let stays = || {
            template_of(self.spec, placement.revision).is_some_and(|template| template.restart_in_place || template.persistent)
        };
        LiveInstance {
            at,
            observed: match view.observe(placement) {
                ObservedState::Unhealthy | ObservedState::Ended | ObservedState::Completed if is_on_trial => {
                    ObservedState::Pending
                }
                ObservedState::Ended | ObservedState::Completed if self.spec.awaits_start(placement) => ObservedState::Pending,
                // The instance fills its slot until a user starts it again.
                ObservedState::Ended if self.keeps_ended(view, placement) => ObservedState::Serving,
                ObservedState::Unhealthy if stays() => ObservedState::Pending,
                ObservedState::Serving if !has_min_ready(self.spec, &self.plan, placement) => ObservedState::Pending,
                observed => observed,
            },
            current: self.is_current(placement),
            must_move: moving.is_some_and(|moving| moving.instance == placement.id)
                || eviction_reason(view, groups, self.spec, placement).is_some(),
        }
    }

    fn retire_others(&mut self, view: &ClusterView<'_>, retained: &[usize]) {
        let mut stays = vec![false; self.placements.len()];
        retained.iter().for_each(|at| stays[*at] = true);
        let placements = std::mem::take(&mut self.placements);
        let kept = placements.into_iter().enumerate().filter_map(|(at, mut placement)| {
            if placement.wanted == Wanted::Run && !stays[at] {
                placement.wanted = view.retire(&placement)?;
            }
            Some(placement)
        });
        self.placements = kept.collect();
    }
}

/// Returns why an instance has to leave its server, or `None` if it may stay. Always returns `None` for a server that is not
/// alive.
pub(crate) fn eviction_reason(view: &ClusterView<'_>, groups: &Groups, spec: &JobSpec, placement: &Placement) -> Option<String> {
    let at = view.index(&placement.server)?;
    let server = &view.servers[at];
    let rules = &spec.placement;
    if server.liveness != Liveness::Alive {
        return None;
    }
    if server.spec.draining {
        return Some(format!("{} is draining", placement.server));
    }
    if let Some(taint) = rules.worst_taint(&server.spec.taints).filter(|taint| taint.effect == TaintEffect::NoExecute) {
        return Some(format!("{} has the taint {taint}", placement.server));
    }
    if rules.global && u32::from(server.spec.number) != placement.slot {
        return Some(format!("the job is global, and {} has another number", placement.server));
    }
    if !rules.servers.is_empty() && !rules.servers.contains(&placement.server) {
        return Some(format!("{} is not among the servers asked for", placement.server));
    }
    if let Some((key, value)) = rules.require.iter().find(|(key, value)| server.spec.labels.get(*key) != Some(*value)) {
        return Some(format!("{} is without label {key}={value}", placement.server));
    }
    let anchor = groups.anchor(rules.group.as_ref()).filter(|anchor| *anchor != at)?;
    let group = rules.group.as_ref().map_or("", Name::as_str);
    Some(format!("group {group} is on {}", view.servers[anchor].spec.name))
}
