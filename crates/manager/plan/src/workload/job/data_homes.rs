//! Tracks the home of each slot (a job's numbered replica). The home is the server that has the slot's data.
//!
//! A slot whose template has [data](crate::storage::locality) returns to its home or waits for it, because an empty volume of the
//! same name on another server would look like data loss. The slot starts elsewhere with empty volumes only if the user asked for
//! that ([`JobSpec::emptied`]), or if its server was removed from the cluster.

use super::{Draft, Job};
use crate::{
    planner::cluster_view::ClusterView,
    storage::{inventory::paths::has_volume, locality, volume::handover::handovers},
    workload::template::template_of,
};
use api::{
    cluster::server::Liveness,
    plan::{Home, JobPlan, Placement, Wanted},
    spec::JobSpec,
};
use std::collections::BTreeSet;

impl Draft<'_> {
    /// Updates the plan's list of which server has each slot's data: removes entries that are no longer valid, and adds new ones.
    pub(super) fn update_homes(&mut self, view: &ClusterView<'_>) {
        let spec = self.spec;
        self.plan.homes.retain(|home| view.index(&home.server).is_some() && is_data_current(spec, home.slot, home.since));
        let stateful = revisions_with_data(view, spec, self.placements.iter().map(|one| one.revision).collect());
        let has_written = |one: &Placement| stateful.contains(&one.revision) && may_have_written(view, spec, one);
        for placement in self.placements.iter().filter(|one| has_written(one) || has_handed_over(view, spec, one)) {
            if let Err(at) = self.plan.homes.binary_search_by_key(&placement.slot, |home| home.slot) {
                let home = Home { slot: placement.slot, server: placement.server.clone(), since: placement.placed };
                self.plan.homes.insert(at, home);
            }
        }
        self.record_reported_homes(view);
    }

    /// Stores the home of each slot that has no instance and whose volumes a server reports. A new manager starts without
    /// reports, and would otherwise place a waiting slot on a server that lacks its data.
    fn record_reported_homes(&mut self, view: &ClusterView<'_>) {
        let (spec, plan) = (self.spec, &self.plan);
        let lacks_home = |slot: &u32| plan.homes.binary_search_by_key(slot, |home| home.slot).is_err();
        let empty = self.open.iter().copied().filter(|slot| *slot <= spec.count && plan.placements.in_slot(*slot).is_empty());
        for (slot, server) in locality::reported_homes(view.state, spec, plan, &Vec::from_iter(empty.filter(lacks_home))) {
            let at = self.plan.homes.partition_point(|home| home.slot < slot);
            self.plan.homes.insert(at, Home { slot, server, since: view.now.max(spec.created) });
        }
    }

    /// Returns the positions of the servers that have the slot's data.
    pub(super) fn homes(&self, view: &ClusterView<'_>, slot: u32) -> Vec<usize> {
        homes(view, self.job(), slot)
    }
}

/// Returns the initial plan of a new job. A job whose existing data cannot be assigned to its slots has already been rejected
/// when it was submitted.
pub(super) fn initial_plan(view: &ClusterView<'_>, spec: &JobSpec) -> JobPlan {
    let homes = locality::initial_homes(view.state, spec, locality::base_container(view.state, &spec.template));
    JobPlan { homes: homes.unwrap_or_default(), ..JobPlan::default() }
}

/// Returns those revisions of a job's instances whose template keeps data on the server.
fn revisions_with_data(view: &ClusterView<'_>, spec: &JobSpec, mut revisions: BTreeSet<u32>) -> BTreeSet<u32> {
    revisions.retain(|revision| template_of(spec, *revision).is_some_and(|template| locality::has_data(view.state, template)));
    revisions
}

/// Whether data written at `since` is still wanted: the job has not been recreated and the slot has not been emptied since then.
fn is_data_current(spec: &JobSpec, slot: u32, since: api::Timestamp) -> bool {
    since >= spec.created && spec.emptied.iter().all(|emptied| emptied.slot != slot || since >= emptied.at)
}

/// Whether this instance may have written to its volumes. Returns `false` if its server is alive and has never started it.
fn may_have_written(view: &ClusterView<'_>, spec: &JobSpec, placement: &Placement) -> bool {
    let ran = || match view.server(&placement.server) {
        Some(server) if server.liveness == Liveness::Alive => view.report(placement).is_some_and(|report| report.has_run()),
        known => known.is_some(),
    };
    // An instance cannot start until each of its volumes has been assigned to a server.
    let waits = |name| {
        view.state.volumes.get(name).is_some_and(|volume| crate::storage::volume::accessible_from(view.state, volume).is_none())
    };
    let claimed = || spec.claimed.in_slot(placement.slot).map(|one| one.volume.as_str());
    let could_run =
        || template_of(spec, placement.revision).is_some_and(|template| !template.volumes().chain(claimed()).any(waits));
    let is_local = || {
        let of_slot = template_of(spec, placement.revision).and_then(|template| spec.claimed.apply(template, placement.slot));
        of_slot.is_none_or(|template| locality::has_data(view.state, &template))
    };
    could_run()
        && is_local()
        && placement.wanted == Wanted::Run
        && is_data_current(spec, placement.slot, placement.placed)
        && ran()
}

/// Whether a retired instance may have left its files in an unregistered volume. No record would lead its successor there.
fn has_handed_over(view: &ClusterView<'_>, spec: &JobSpec, old: &Placement) -> bool {
    let is_there = |volume: &str| has_volume(view.state, &old.server, volume);
    old.wanted != Wanted::Run
        && old.slot <= spec.count
        && is_data_current(spec, old.slot, old.placed)
        && view.server(&old.server).is_some_and(|server| server.liveness == Liveness::Alive)
        && handovers(view.state, spec, old).iter().any(|one| !one.is_registered && is_there(&one.mount.source))
}

/// Whether the plan records the location of the data of every instance that has any.
pub(super) fn are_recorded(view: &ClusterView<'_>, spec: &JobSpec, plan: &JobPlan) -> bool {
    let noted = |one: &Placement| plan.homes.binary_search_by_key(&one.slot, |home| home.slot).is_ok();
    let stateful = revisions_with_data(view, spec, plan.placements.iter().map(|one| one.revision).collect());
    plan.placements.iter().all(|one| !stateful.contains(&one.revision) || noted(one) || !may_have_written(view, spec, one))
}

/// The servers that a slot is tied to: those that have its data, if it has any, or its own server in a global job.
pub(crate) fn homes(view: &ClusterView<'_>, Job { spec, plan }: Job<'_>, slot: u32) -> Vec<usize> {
    if spec.placement.global {
        return Vec::from_iter(view.servers.iter().position(|server| u32::from(server.spec.number) == slot));
    }
    view.indexes(&locality::servers_of_slot(view.state, spec, plan, slot))
}
