//! Divides a site's requests between the versions behind a backend during a deployment, and while a guard tries a new revision.

use super::{Resolver, selection::Selection};
use crate::{network::dns_names::is_routable, planner::cluster_view::ObservedState, resource::fingerprint};
use api::{
    ClusterState, Timestamp,
    plan::{RolloutState, Wanted},
    resource::Backend,
    spec::JobSpec,
};
use programs::proxy::{Member, Role, TrialCounters, Version};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddrV4,
};

/// A guard's trial that is in progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trial {
    /// When the upgrade started. The counters' names depend on it, so each trial counts from zero.
    pub started: Timestamp,
    pub revision: u32,
    /// The percentage of the requests that the new instances get.
    pub share: u8,
    pub old: TrialCounters,
    pub new: TrialCounters,
}

/// Returns a job's trial, if it has a guard and the first batch of its upgrade has not passed yet.
pub fn trial(state: &ClusterState, job: &JobSpec) -> Option<Trial> {
    let (guard, rollout) = (job.guard()?, state.job_plans.get(&job.name)?.rollout.as_ref()?);
    if rollout.state != RolloutState::Running || rollout.proven || rollout.to != job.revision {
        return None;
    }
    let id = fingerprint(format!("{} {}", job.name, rollout.started.0).as_bytes());
    let counters = |side: &str| {
        let name = |what: &str| format!("guard-{id:016x}-{side}-{what}").parse().ok();
        Some(TrialCounters { responses: name("all")?, errors: name("5xx")? })
    };
    Some(Trial {
        started: rollout.started,
        revision: rollout.to,
        share: guard.share,
        old: counters("old")?,
        new: counters("new")?,
    })
}

/// The load of an instance outside a trial, in a unit that is fine enough to divide among many instances.
const FULL_LOAD: usize = 100_000;

/// Returns the load of each of `count` instances that together get `percent` of the requests for a job with this many slots.
fn trial_load(percent: u8, count: usize, slots: usize) -> usize {
    FULL_LOAD / 100 * usize::from(percent) * slots / count.max(1)
}

/// Converts a load to a weight, so that the largest load gets the largest weight.
fn weight(load: usize, largest: usize) -> u8 {
    u8::try_from((load * usize::from(u8::MAX)).div_ceil(largest.max(1))).unwrap_or(u8::MAX).max(1)
}

/// An instance of a job that gets requests from a site.
struct Instance {
    role: Role,
    /// The [`Version::id`].
    version: u64,
    /// Whether its job is being upgraded or rolled back.
    is_changing: bool,
    /// Its load and its counters, if it takes part in a trial.
    trial: Option<(usize, TrialCounters)>,
}

impl Resolver<'_> {
    /// Like [`Self::proxy_pool`], for the backend of a site. During a deployment, each instance has its version.
    pub fn site_pool(&self, backend: &Backend) -> Vec<Member> {
        let usual = self.proxy_pool(std::slice::from_ref(backend));
        self.deployment_pool(backend, &usual).unwrap_or(usual)
    }

    /// Returns the members from the start of a deployment, and for as long as they run several versions. It starts that early so
    /// that the last pages of the old version carry its cookie. Two jobs behind one service are always two versions.
    fn deployment_pool(&self, backend: &Backend, usual: &[Member]) -> Option<Vec<Member>> {
        let (selection, sample) = (Selection::of(self.state, backend)?, usual.iter().find(|one| one.role == Role::Direct)?);
        let (jobs, listed) = (selection.jobs(self.state), usual.iter().filter_map(Member::address).collect::<BTreeSet<_>>());
        let found: BTreeMap<SocketAddrV4, Instance> =
            jobs.iter().flat_map(|job| self.instances(&selection, job, &listed)).collect();
        let first = found.values().next()?.version;
        if found.values().all(|one| one.version == first && !one.is_changing) {
            return None;
        }
        let job = fingerprint(jobs.first()?.name.as_str().as_bytes());
        let added = found.iter().filter(|(at, _)| !listed.contains(*at));
        let added = added.map(|(at, one)| Member { target: at.to_string(), role: one.role, ..sample.clone() });
        let mut members: Vec<Member> = usual.iter().cloned().chain(added).collect();
        let mut loads = Vec::new();
        for member in &mut members {
            let instance = member.address().and_then(|at| found.get(&at));
            let tried = instance.and_then(|one| one.trial.as_ref());
            member.version = instance.map(|one| Version { job, id: one.version });
            member.trial = tried.map(|(_, counters)| counters.clone());
            if member.role == Role::Direct {
                loads.push(tried.map_or(FULL_LOAD, |(load, _)| *load));
            }
        }
        if members.iter().any(|member| member.trial.is_some()) {
            let largest = loads.iter().copied().max()?;
            for (member, load) in members.iter_mut().filter(|member| member.role == Role::Direct).zip(loads) {
                member.weight = weight(load, largest);
            }
        }
        Some(members)
    }

    /// Returns the instances of one job that get requests: those at the `listed` addresses, and those of replaced versions. A trial
    /// divides only this job's requests, so other jobs behind the same service keep their share.
    fn instances(
        &self,
        selection: &Selection<'_>,
        job: &JobSpec,
        listed: &BTreeSet<SocketAddrV4>,
    ) -> Vec<(SocketAddrV4, Instance)> {
        let Some(plan) = self.state.job_plans.get(&job.name) else { return Vec::new() };
        let (rollout, trial) = (plan.rollout.as_ref(), trial(self.state, job));
        // During a trial, an old instance serves beside its replacement. A service lists both anyway.
        let adds_old = trial.is_some() && matches!(selection, Selection::Job(..));
        let (mut active, mut former) = (Vec::new(), Vec::new());
        for one in plan.placements.iter().filter(|one| one.wanted != Wanted::Stop) {
            let Some(at) = selection.address(self.state, job, one) else { continue };
            if listed.contains(&at) || adds_old && is_routable(self.view(), one) {
                active.push((at, one.revision, one.slot));
            } else if self.view().observe(one) == ObservedState::Serving {
                former.push((at, one.revision));
            }
        }
        let revisions: BTreeSet<u32> = active.iter().map(|(_, revision, _)| *revision).collect();
        former.retain(|(_, revision)| !revisions.contains(revision));
        let slots = active.iter().map(|(.., slot)| *slot).collect::<BTreeSet<u32>>().len();
        let new = active.iter().filter(|(_, revision, _)| rollout.is_some_and(|own| own.to == *revision)).count();
        let old = active.len() - new;
        let trial = trial.filter(|_| old > 0 && new > 0);
        let is_changing = rollout.is_some_and(|own| matches!(own.state, RolloutState::Running | RolloutState::RollingBack));
        let started = rollout.map_or(0, |own| own.started.0);
        let instance = |revision: u32, role: Role| {
            let side = |own: &Trial| match revision == own.revision {
                true => (trial_load(own.share, new, slots), own.new.clone()),
                false => (trial_load(100_u8.saturating_sub(own.share), old, slots), own.old.clone()),
            };
            let version = fingerprint(format!("{} {started} {revision}", job.name).as_bytes());
            Instance { role, version, is_changing, trial: trial.as_ref().filter(|_| role == Role::Direct).map(side) }
        };
        let active = active.into_iter().map(|(at, revision, _)| (at, instance(revision, Role::Direct)));
        active.chain(former.into_iter().map(|(at, revision)| (at, instance(revision, Role::Former)))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_new_instances_get_their_share_whatever_their_number() {
        for (share, old, new) in [(10, 1, 1), (10, 8, 2), (50, 3, 1), (1, 4, 1), (25, 100, 25)] {
            let loads = [trial_load(100 - share, old, old), trial_load(share, new, old)];
            let [each_old, each_new] = loads.map(|load| weight(load, loads[0].max(loads[1])));
            let (to_old, to_new) = (usize::from(each_old) * old, usize::from(each_new) * new);
            assert!((100 * to_new).div_ceil(to_old + to_new).abs_diff(usize::from(share)) <= 1, "{share} {old} {new}");
        }
    }
}
