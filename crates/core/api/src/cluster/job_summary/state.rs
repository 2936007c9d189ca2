//! Keeps the summaries of a cluster state up to date, and answers questions from them.

use super::{Condition, JobSummaries, Summary};
use crate::{
    ClusterState, Name,
    cluster::server::Liveness,
    plan::{Owner, Placement, Wanted},
    primitives::diff::changed_keys,
    report::{InstanceReport, Phase},
};
use imbl::{OrdMap, OrdSet};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// A job with fewer placements has no summary.
const MIN_PLACEMENTS: usize = 64;

impl Condition {
    fn of(state: &ClusterState, one: &Placement) -> Self {
        let report = state.report_of(one);
        let is_exception = |report: &InstanceReport| {
            report.last_crash.is_some()
                || one.power.is_ahead_of(report.asked)
                || (report.phase == Phase::Pending && report.message.is_some())
                || report.containers.values().any(|own| own.last_exit.as_ref().is_some_and(|exit| exit.exit_code != 0))
        };
        Self {
            wanted: one.wanted,
            revision: one.revision,
            is_lost: state.liveness(&one.server) == Liveness::Lost,
            reported: report.map(|report| (report.phase, report.health, report.exit_code == Some(0))),
            is_exception: one.power.off || report.is_some_and(is_exception),
        }
    }
}

impl Summary {
    /// Moves a slot to the group to which it belongs now.
    fn regroup(&mut self, state: &ClusterState, slot: u32, own: &[Placement]) {
        self.groups.retain_mut(|(_, slots)| !(slots.contains(&slot) && slots.remove(&slot).is_some() && slots.is_empty()));
        let conditions: Vec<Condition> = own.iter().map(|one| Condition::of(state, one)).collect();
        match self.groups.iter_mut().find(|(known, _)| *known == conditions) {
            Some((_, slots)) => slots.extend([slot]),
            None => self.groups.extend((!own.is_empty()).then(|| (conditions, OrdSet::unit(slot)))),
        }
    }

    /// Adds `step` to the count of each server on which one of these instances should run.
    fn count<'a>(&mut self, placements: impl IntoIterator<Item = &'a Placement>, step: isize) {
        for one in placements.into_iter().filter(|one| one.wanted == Wanted::Run) {
            match self.servers.get(&one.server).copied().unwrap_or(0).saturating_add_signed(step) {
                0 => self.servers.remove(&one.server),
                count => self.servers.insert(one.server.clone(), count),
            };
        }
    }
}

impl JobSummaries {
    fn follow_plans(&mut self, state: &ClusterState) {
        for name in changed_keys(&self.plans, &state.job_plans) {
            let new = state.placements_of(Owner::Job(name));
            if new.len() < MIN_PLACEMENTS {
                self.jobs.remove(name);
                continue;
            }
            let old = self.plans.get(name).filter(|_| self.jobs.contains_key(name));
            let old = old.map(|plan| plan.placements.view()).unwrap_or_default();
            let summary = Arc::make_mut(self.jobs.entry(name.clone()).or_default());
            for slot in old.changed_slots(new) {
                let own = new.in_slot(slot);
                summary.count(own, 1);
                summary.count(old.in_slot(slot), -1);
                summary.regroup(state, slot, own);
            }
        }
    }

    fn follow_servers(&mut self, state: &ClusterState) {
        let (index, mut changed) = (state.index(), Vec::new());
        for server in changed_keys(&self.reports, &state.reports) {
            let [old, new] =
                [&self.reports, &state.reports].map(|all| all.get(server).map(|own| own.instances.clone()).unwrap_or_default());
            changed.extend(changed_keys(&old, &new).filter_map(|id| index.get(server, *id)));
        }
        for server in changed_keys(&self.liveness, &state.liveness) {
            if [self.liveness.get(server), state.liveness.get(server)].contains(&Some(&Liveness::Lost)) {
                changed.extend(index.on(server));
            }
        }
        for placed in changed {
            if let Some(summary) = placed.workload.job().and_then(|job| self.jobs.get_mut(job)) {
                let slot = placed.placement.slot;
                Arc::make_mut(summary).regroup(state, slot, state.placements_of(placed.workload.owner()).in_slot(slot));
            }
        }
    }
}

impl ClusterState {
    /// Brings the summaries of large jobs up to date, at the cost of what has changed. Refresh the index first.
    pub fn refresh_summaries(&mut self) {
        let mut all = std::mem::take(&mut self.summaries);
        if !all.jobs.is_empty() {
            all.follow_servers(self);
        }
        all.follow_plans(self);
        (all.plans, all.reports, all.liveness) = (self.job_plans.clone(), self.reports.clone(), self.liveness.clone());
        self.summaries = all;
    }

    /// Returns a job's summary, if it was made from the current plan.
    fn summary(&self, job: &Name) -> Option<&Summary> {
        let summary = self.summaries.jobs.get(job)?;
        (self.summaries.plans.get(job) == self.job_plans.get(job)).then_some(summary.as_ref())
    }

    /// Returns the revisions of a job's placed instances.
    pub fn placed_revisions(&self, job: &Name) -> BTreeSet<u32> {
        match self.summary(job) {
            Some(summary) => summary.groups.iter().flat_map(|(conditions, _)| conditions).map(|one| one.revision).collect(),
            None => self.placements_of(Owner::Job(job)).iter().map(|one| one.revision).collect(),
        }
    }

    /// Returns the servers on which instances of a job should run, each with their number.
    pub fn servers_of_job(&self, job: &Name) -> OrdMap<Name, usize> {
        self.summary(job).map(|summary| summary.servers.clone()).unwrap_or_else(|| {
            let mut summary = Summary::default();
            summary.count(self.placements_of(Owner::Job(job)), 1);
            summary.servers
        })
    }

    /// Returns the first of each group of a job's slots that have the same diagnosis, with the group's size. A slot with recorded
    /// failures is a group of its own. Returns `None` if the job has no current summary.
    pub fn sample_slots(&self, job: &Name) -> Option<BTreeMap<u32, u32>> {
        let is_current = self.summaries.reports.ptr_eq(&self.reports) && self.summaries.liveness.ptr_eq(&self.liveness);
        let (summary, plan) = (self.summary(job).filter(|_| is_current)?, self.job_plans.get(job)?);
        let mut samples = BTreeMap::new();
        for (conditions, slots) in &summary.groups {
            let before = samples.len();
            if conditions.iter().any(|one| one.is_exception) {
                samples.extend(slots.iter().map(|slot| (*slot, 1)));
                continue;
            }
            samples.extend(plan.failures.iter().filter(|one| slots.contains(&one.slot)).map(|one| (one.slot, 1)));
            if let Some(first) = slots.iter().find(|slot| !samples.contains_key(*slot)) {
                samples.insert(*first, u32::try_from(slots.len() + before - samples.len()).unwrap_or(u32::MAX));
            }
        }
        Some(samples)
    }
}
