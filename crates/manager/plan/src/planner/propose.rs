//! The planner's entry point. One planning pass first releases capacity, then places instances, and finally explains why the
//! remaining ones are waiting.

use crate::{
    network::lease,
    planner::{
        capacity::{Pending, build_fleet},
        cluster_view::ClusterView,
        proposal::{Note, Proposal},
        scope::{Scope, workloads_to_plan},
    },
    schedule::fleet::Fleet,
    workload::{
        container,
        job::{self, Draft, Groups},
    },
};
use api::{
    ClusterState, Name, Timestamp,
    cluster::{
        event::{EventReason, ObjectKind},
        slot_classes::SlotClasses,
        state::Baseline,
    },
    plan::{JobPlan, Placement, Wanted, WorkloadId},
};
use imbl::OrdMap;
use std::{cmp::Reverse, collections::BTreeSet, sync::Arc};

/// The classes of each job that is planned by slot.
type Classes = OrdMap<Name, Arc<SlotClasses>>;

/// Runs one planning pass, and returns the changes to the plans.
///
/// `seed` breaks ties between equally good servers. A seed of 0 prefers the lowest server number, so that the same cluster always
/// gets the same plan.
pub fn propose(state: &ClusterState, now: Timestamp, seed: u64) -> Proposal {
    // Without a baseline, classes would cost more than they save in one pass.
    plan(state, now, seed, state.baseline.is_some()).0
}

/// Like [`propose`], and also returns a value for [`ClusterState::baseline`]. That is valid whether or not the proposal is stored.
pub fn propose_with_baseline(state: &ClusterState, now: Timestamp, seed: u64) -> (Proposal, Baseline) {
    plan(state, now, seed, true)
}

fn plan(state: &ClusterState, now: Timestamp, seed: u64, by_slot: bool) -> (Proposal, Baseline) {
    let state = &ClusterState { last_index: state.index(), ..state.clone() };
    let (view, scope) = (ClusterView::new(state, now), workloads_to_plan(state));
    let classes = if by_slot { update_classes(&view, &scope) } else { Classes::new() };
    let scope = scope.workloads;
    let mut groups = Groups::of_jobs(&view, scope.iter().filter_map(WorkloadId::job));
    let mut drafts = Drafts::prepare(&view, &groups, &scope, &classes);
    let mut unsettled: BTreeSet<WorkloadId> = drafts.pending(&scope).workloads().collect();
    let mut next_instance = state.next_instance;
    if drafts.needs_placement() {
        let mut fleet = build_fleet(&view, &drafts.pending(&scope), seed);
        drafts.place(&view, &mut fleet, &mut groups);
        drafts.explain(&view, &fleet, &groups);
        if fleet.next_instance() != next_instance.max(1) {
            next_instance = fleet.next_instance();
        }
    }
    let mut proposal = drafts.finish(&view, next_instance);
    crate::network::address_change::apply_address_changes(state, &mut proposal);
    unsettled.extend(lease::update_leases(state, &scope, &classes, &mut proposal));
    crate::network::kept_addresses::record(state, &mut proposal);
    (proposal, Baseline { state: ClusterState { baseline: None, ..state.clone() }, unsettled, classes })
}

fn update_classes(view: &ClusterView<'_>, scope: &Scope) -> Classes {
    let baseline = view.state.baseline.as_deref();
    let mut all = baseline.map(|old| old.classes.clone()).unwrap_or_default();
    for name in scope.workloads.iter().filter_map(WorkloadId::job) {
        let changed = scope.slots.as_ref().and_then(|slots| slots.get(name));
        match job::classify(view, name, baseline.filter(|_| scope.slots.is_some()), changed) {
            Some(classes) => all.insert(name.clone(), Arc::new(classes)),
            None => all.remove(name),
        };
    }
    all
}

/// The working copies of the plans that may change in this planning pass.
struct Drafts<'a> {
    jobs: Vec<Draft<'a>>,
    containers: Vec<container::Draft<'a>>,
    /// The plans of deleted jobs, which are kept until their last instance is gone.
    orphans: Vec<(&'a Name, JobPlan)>,
}

impl<'a> Drafts<'a> {
    fn prepare(view: &ClusterView<'a>, groups: &Groups, scope: &'a BTreeSet<WorkloadId>, classes: &Classes) -> Self {
        let state = view.state;
        let jobs = scope
            .iter()
            .filter_map(WorkloadId::job)
            .filter_map(|name| Draft::prepare(view, groups, state.jobs.get(name)?, classes.get(name).map(AsRef::as_ref)));
        let mut jobs: Vec<Draft<'a>> = jobs.collect();
        // Place the largest jobs first, because small ones can still fit into the remaining capacity. Jobs that seek other
        // instances come last, so that they find them.
        jobs.sort_by_key(|draft| {
            let seeks_others = draft.spec.placement.affinity.iter().any(|rule| !rule.apart);
            (seeks_others, Reverse(draft.spec.template.memory()), Reverse(draft.spec.template.cpu()))
        });
        let containers = scope.iter().filter_map(WorkloadId::container).filter_map(|name| {
            match (state.containers.get(name).map(AsRef::as_ref), state.container_plans.get(name).map(AsRef::as_ref)) {
                (None, None) => None,
                (spec, plan) => container::Draft::prepare(view, name, spec, plan),
            }
        });
        let gone = scope.iter().filter_map(WorkloadId::job).filter(|name| !state.jobs.contains_key(*name));
        let orphans = gone.filter_map(|name| Some((name, deleted_job_plan(view, state.job_plans.get(name)?))));
        Self { containers: containers.collect(), orphans: orphans.collect(), jobs }
    }

    fn pending<'p>(&'p self, scope: &'p BTreeSet<WorkloadId>) -> Pending<'p> {
        let jobs =
            self.jobs.iter().map(|draft| (draft.name, &draft.plan)).chain(self.orphans.iter().map(|(name, plan)| (*name, plan)));
        let containers = self.containers.iter().map(|draft| (draft.name, &draft.plan));
        Pending { jobs: jobs.collect(), containers: containers.collect(), scope: Some(scope) }
    }

    fn needs_placement(&self) -> bool {
        let jobs = self.jobs.iter().any(|draft| !draft.needs.is_empty());
        jobs || self.containers.iter().any(container::Draft::needs_placement)
    }

    fn place(&mut self, view: &ClusterView<'a>, fleet: &mut Fleet<'a>, groups: &mut Groups) {
        // A container that may run anywhere must not take the port or the capacity that another needs on its only server.
        let (tied, free): (Vec<_>, Vec<_>) = self.containers.iter_mut().partition(|draft| draft.is_tied(view));
        for draft in tied.into_iter().chain(free) {
            draft.place(view, fleet);
        }
        for draft in &mut self.jobs {
            // An upgrade that cannot be placed fails, so the job is planned and placed again. The second attempt cannot fail in
            // that way, because a rollback is not an upgrade.
            if job::place(draft, view, fleet, groups) {
                draft.reconcile(view, groups);
                job::place(draft, view, fleet, groups);
            }
        }
    }

    fn explain(&mut self, view: &ClusterView<'_>, fleet: &Fleet<'_>, groups: &Groups) {
        for draft in &mut self.jobs {
            job::explain_waiting(draft, view, fleet, groups);
        }
        for draft in &mut self.containers {
            draft.explain(view, fleet);
        }
    }

    fn finish(self, view: &ClusterView<'_>, next_instance: u64) -> Proposal {
        let mut out = ProposalBuilder { view, proposal: Proposal { next_instance, ..Proposal::default() }, wake: None };
        for mut draft in self.jobs {
            draft.plan.sort();
            job::abridge_waiting(&mut draft.plan.waiting);
            out.job(draft);
        }
        for (name, plan) in self.orphans {
            out.orphan(name, plan);
        }
        for draft in self.containers {
            out.container(draft);
        }
        out.proposal.requeue_after = out.wake.map(|at| at.since(view.now));
        out.proposal
    }
}

/// Returns what remains of the plan of a deleted job. Its instances are stopped without draining, because their template is gone
/// and they can no longer be included in an assignment.
fn deleted_job_plan(view: &ClusterView<'_>, plan: &JobPlan) -> JobPlan {
    let stopped = plan.placements.iter().map(|placement| Placement { wanted: Wanted::Stop, ..placement.clone() });
    let placements = stopped.filter(|placement| !view.is_gone(placement, Wanted::Stop)).collect();
    JobPlan { placements, ..JobPlan::default() }
}

/// Builds the result of a planning pass. It compares the working copy of each plan with the stored one, and collects those that
/// changed.
struct ProposalBuilder<'l, 'a> {
    view: &'l ClusterView<'a>,
    proposal: Proposal,
    wake: Option<Timestamp>,
}

impl ProposalBuilder<'_, '_> {
    fn note(&mut self, kind: ObjectKind, name: &Name, messages: Vec<(EventReason, String)>) {
        let name = name.to_string();
        self.proposal.notes.extend(messages.into_iter().map(|(reason, message)| Note {
            kind,
            name: name.clone(),
            reason,
            message,
        }));
    }

    fn wake_at(&mut self, at: Option<Timestamp>) {
        let earliest = [self.wake, at].into_iter().flatten().min();
        self.wake = earliest;
    }

    fn job(&mut self, mut draft: Draft<'_>) {
        draft.finish_rollout(self.view.now);
        draft.prune_completions();
        self.wake_at(draft.wake);
        let old = self.view.state.job_plans.get(draft.name).map(AsRef::as_ref);
        if old.unwrap_or(&JobPlan::default()) != &draft.plan {
            self.note(ObjectKind::Job, draft.name, draft.notes);
            self.proposal.jobs.push((draft.name.clone(), Some(draft.plan)));
        }
    }

    fn orphan(&mut self, name: &Name, plan: JobPlan) {
        let unheard =
            plan.placements.iter().map(|placement| placement.placed.after(crate::planner::cluster_view::REPORT_GRACE)).min();
        self.wake_at(unheard.filter(|at| *at > self.view.now));
        if plan.placements.is_empty() {
            self.note(ObjectKind::Job, name, vec![(EventReason::Removed, "removed: its last instance is gone".to_owned())]);
            self.proposal.jobs.push((name.clone(), None));
        } else if self.view.state.job_plans.get(name).is_none_or(|old| **old != plan) {
            self.proposal.jobs.push((name.clone(), Some(plan)));
        }
    }

    fn container(&mut self, draft: container::Draft<'_>) {
        self.wake_at(draft.wake);
        if draft.remove {
            self.proposal.remove_containers.push(draft.name.clone());
        }
        let old = self.view.state.container_plans.get(draft.name).map(AsRef::as_ref);
        let gone = (draft.spec.is_none() || draft.remove) && draft.plan.placement.is_none();
        let plan = (!gone).then_some(draft.plan);
        if old != plan.as_ref() {
            self.note(ObjectKind::Container, draft.name, draft.notes);
            self.proposal.containers.push((draft.name.clone(), plan));
        }
    }
}

/// Places all waiting instances. Returns how many times a server was examined, and how many instances were placed.
#[cfg(test)]
pub(crate) fn placement_cost(state: &ClusterState, now: Timestamp) -> (u64, u64) {
    let view = ClusterView::new(state, now);
    let mut groups = Groups::from_view(&view);
    let scope = workloads_to_plan(state).workloads;
    let mut drafts = Drafts::prepare(&view, &groups, &scope, &Classes::new());
    let mut fleet = build_fleet(&view, &drafts.pending(&scope), 0);
    drafts.place(&view, &mut fleet, &mut groups);
    (fleet.visits(), fleet.next_instance() - state.next_instance.max(1))
}
