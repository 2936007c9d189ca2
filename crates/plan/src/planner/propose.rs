//! The planner's entry point. One planning pass first releases capacity, then places instances, and finally explains why the
//! remaining ones are waiting.

use crate::{
    network::lease,
    planner::{
        cluster_view::ClusterView,
        proposal::{Note, Proposal},
    },
    schedule::fleet::{Fleet, Resources},
    workload::{
        container,
        job::{self, Draft, Groups},
        template::{is_completed, template_of},
    },
};
use api::{
    ClusterState, Name, Timestamp,
    cluster::event::{EventReason, ObjectKind},
    plan::{JobPlan, Placement, Wanted},
    spec::PodTemplate,
};
use std::{cmp::Reverse, collections::HashMap};

/// Runs one planning pass over the whole cluster, and returns the changes to the plans.
///
/// `seed` breaks ties between equally good servers. A seed of 0 prefers the lowest server number, so that the same cluster always
/// gets the same plan.
pub fn propose(state: &ClusterState, now: Timestamp, seed: u64) -> Proposal {
    let view = ClusterView::new(state, now);
    let mut groups = Groups::from_view(&view);
    let mut drafts = Drafts::prepare(&view, &groups);
    let mut next_instance = state.next_instance;
    if drafts.needs_placement() {
        let mut fleet = build_fleet(&view, &drafts, seed);
        drafts.place(&view, &mut fleet, &mut groups);
        drafts.explain(&view, &fleet, &groups);
        if fleet.next_instance() != next_instance.max(1) {
            next_instance = fleet.next_instance();
        }
    }
    let mut proposal = drafts.finish(&view, next_instance);
    crate::network::address_change::apply_address_changes(state, &mut proposal);
    lease::update_leases(state, &mut proposal);
    proposal
}

/// The working copies of the plans that may change in this planning pass.
#[derive(Default)]
pub(crate) struct Drafts<'a> {
    jobs: Vec<Draft<'a>>,
    containers: Vec<container::Draft<'a>>,
    /// The plans of deleted jobs, which are kept until their last instance is gone.
    orphans: Vec<(&'a Name, JobPlan)>,
}

impl<'a> Drafts<'a> {
    fn prepare(view: &ClusterView<'a>, groups: &Groups) -> Self {
        let state = view.state;
        let jobs = state.jobs.iter().filter_map(|(name, spec)| {
            let plan = state.job_plans.get(name).map(AsRef::as_ref);
            Draft::prepare(view, groups, spec, plan)
        });
        let mut jobs: Vec<Draft<'a>> = jobs.collect();
        // Place the largest jobs first, because small ones can still fit into the remaining capacity.
        jobs.sort_by_key(|draft| (Reverse(draft.spec.template.memory()), Reverse(draft.spec.template.cpu())));
        let wanted = state.containers.iter().map(|(name, spec)| (name, Some(spec.as_ref())));
        let removed = state.container_plans.keys().filter(|name| !state.containers.contains_key(*name));
        let containers = wanted.chain(removed.map(|name| (name, None))).filter_map(|(name, spec)| {
            let plan = state.container_plans.get(name).map(AsRef::as_ref);
            container::Draft::prepare(view, name, spec, plan)
        });
        let gone = state.job_plans.iter().filter(|(name, _)| !state.jobs.contains_key(*name));
        let orphans = gone.map(|(name, plan)| (name, deleted_job_plan(view, plan)));
        Self { containers: containers.collect(), orphans: orphans.collect(), jobs }
    }

    fn needs_placement(&self) -> bool {
        let jobs = self.jobs.iter().any(|draft| !draft.needs.is_empty());
        jobs || self.containers.iter().any(container::Draft::needs_placement)
    }

    fn place(&mut self, view: &ClusterView<'a>, fleet: &mut Fleet<'a>, groups: &mut Groups) {
        for draft in &mut self.containers {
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
    let mut drafts = Drafts::prepare(&view, &groups);
    let mut fleet = build_fleet(&view, &drafts, 0);
    drafts.place(&view, &mut fleet, &mut groups);
    (fleet.visits(), fleet.next_instance() - state.next_instance.max(1))
}

/// Builds the scheduler's model of each server's free capacity. Every placement reserves its resources, unless this planning pass
/// has already removed it in `drafts`.
pub(crate) fn build_fleet<'a>(view: &ClusterView<'a>, drafts: &Drafts<'_>, seed: u64) -> Fleet<'a> {
    let state = view.state;
    let mut fleet = Fleet::new(view, seed);
    let jobs: HashMap<&Name, &JobPlan> = drafts.jobs.iter().map(|draft| (draft.name, &draft.plan)).collect();
    let orphans: HashMap<&Name, &JobPlan> = drafts.orphans.iter().map(|(name, plan)| (*name, plan)).collect();
    for (name, spec) in &state.jobs {
        fleet.reserve_job_ports(name.as_str(), &spec.template);
        let plan = jobs.get(name).copied().or_else(|| state.job_plans.get(name).map(AsRef::as_ref));
        let mut rooms: HashMap<u32, Resources> = HashMap::new();
        for placement in plan.into_iter().flat_map(|plan| &plan.placements) {
            let room = rooms.entry(placement.revision).or_insert_with(|| {
                template_of(spec, placement.revision).map_or(Resources::default(), |template| Resources::reserved_by(template))
            });
            // Two kinds of instance reserve nothing: those of a deleted job with the same name, whose template is gone, and those
            // that have completed.
            let done = plan.is_some_and(|plan| is_completed(plan, placement.slot, placement.revision));
            let needs = placement.belongs_to(spec.created) && !done;
            let resources = if needs { *room } else { Resources::default() };
            reserve(view, &mut fleet, Reservation { name, placement, resources });
        }
    }
    for (name, plan) in &orphans {
        for placement in &plan.placements {
            reserve(view, &mut fleet, Reservation { name, placement, resources: Resources::default() });
        }
    }
    reserve_containers(view, &mut fleet, drafts);
    reserve_parked(view, &mut fleet);
    fleet
}

/// The resources that an existing instance reserves on its server.
struct Reservation<'a> {
    /// The job or container that the instance belongs to.
    name: &'a Name,
    placement: &'a Placement,
    resources: Resources,
}

fn reserve(view: &ClusterView<'_>, fleet: &mut Fleet<'_>, Reservation { name, placement, resources }: Reservation<'_>) {
    if let Some(server) = view.index(&placement.server) {
        fleet.add_existing(server, placement, resources);
        fleet.anti_affinity.add(name, server);
    }
}

/// Reserves the address, resources and ports of each instance that a container's move has taken out of the plan, so that the move
/// can be undone.
fn reserve_parked(view: &ClusterView<'_>, fleet: &mut Fleet<'_>) {
    for transfer in view.state.transfers.values() {
        let Some(placement) = &transfer.parked else { continue };
        let spec = if placement.id == transfer.view.id { &transfer.target } else { &transfer.source };
        reserve(view, fleet, Reservation { name: &spec.name, placement, resources: Resources::reserved_by(&spec.template) });
        if let Some(server) = view.index(&placement.server) {
            fleet.reserve_ports(server, spec.name.as_str(), &spec.template);
        }
    }
}

fn reserve_containers(view: &ClusterView<'_>, fleet: &mut Fleet<'_>, drafts: &Drafts<'_>) {
    let changed: HashMap<&Name, _> = drafts.containers.iter().map(|draft| (draft.name, &draft.plan)).collect();
    for (name, plan) in &view.state.container_plans {
        let plan = changed.get(name).copied().unwrap_or(plan);
        let Some(placement) = &plan.placement else { continue };
        let spec = view.state.containers.get(name).filter(|spec| placement.belongs_to(spec.created));
        let template: Option<&PodTemplate> = spec.map(|spec| spec.template.as_ref());
        reserve(
            view,
            fleet,
            Reservation { name, placement, resources: template.map_or(Resources::default(), Resources::reserved_by) },
        );
        if let (Some(server), Some(template)) = (view.index(&placement.server), template) {
            fleet.reserve_ports(server, name.as_str(), template);
        }
    }
}
