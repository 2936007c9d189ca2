//! Divides a site's requests between the versions of a job during a deployment, and while a guard tries the new revision.

use super::{Resolver, autoscaled::named_job};
use crate::{
    network::dns_names::{address, is_routable, routable_by_slot},
    planner::cluster_view::ObservedState,
    resource::fingerprint,
    workload::template::template_of,
};
use api::{
    ClusterState, Timestamp,
    plan::{Placement, RolloutState, Wanted},
    resource::Backend,
    spec::JobSpec,
};
use programs::proxy::{Member, Role, TrialCounters, Version};
use std::{collections::BTreeSet, net::SocketAddrV4};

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

/// Returns the weights of each old and each new instance that give the new ones `share` percent of the requests.
fn weights(share: u8, old: usize, new: usize) -> (u8, u8) {
    let exact = (usize::from(100_u8.saturating_sub(share)) * new, usize::from(share) * old);
    let largest = exact.0.max(exact.1).max(1);
    let scaled = |weight: usize| u8::try_from((weight * usize::from(u8::MAX)).div_ceil(largest)).unwrap_or(u8::MAX).max(1);
    (scaled(exact.0), scaled(exact.1))
}

impl Trial {
    /// Returns the weight and the counters of an instance, if the job has `old` and `new` instances that are ready.
    fn side(&self, one: &Placement, old: usize, new: usize) -> (u8, Option<TrialCounters>) {
        let (old_weight, new_weight) = weights(self.share, old, new);
        if one.revision == self.revision { (new_weight, Some(self.new.clone())) } else { (old_weight, Some(self.old.clone())) }
    }
}

impl Resolver<'_> {
    /// Like [`Self::proxy_pool`], for the backend of a site. During a deployment, each instance has its version.
    pub fn site_pool(&self, backend: &Backend) -> Vec<Member> {
        let usual = self.proxy_pool(std::slice::from_ref(backend));
        self.deployment_pool(backend, &usual).unwrap_or(usual)
    }

    /// Returns the members from the start of a deployment until its last replaced instance stops. It starts that early so that the
    /// last pages of the old version carry its cookie. During a trial, an old instance serves beside its replacement.
    fn deployment_pool(&self, backend: &Backend, usual: &[Member]) -> Option<Vec<Member>> {
        let (job, _) = named_job(self.state, backend)?;
        let (plan, sample) = (self.state.job_plans.get(&job.name)?, usual.iter().find(|member| member.role == Role::Direct)?);
        let (rollout, port) = (plan.rollout.as_ref()?, sample.address()?.port());
        let ready: Vec<&Placement> = plan.placements.iter().filter(|one| is_routable(self.view(), one)).collect();
        let new = ready.iter().filter(|one| one.revision == rollout.to).count();
        let old = ready.len() - new;
        let trial = trial(self.state, job).filter(|_| old > 0 && new > 0);
        let active: Vec<&Placement> =
            if trial.is_some() { ready } else { routable_by_slot(self.view(), ready).into_values().collect() };
        let revisions: BTreeSet<u32> = active.iter().map(|one| one.revision).collect();
        let is_former = |one: &Placement| {
            !revisions.contains(&one.revision) && one.wanted != Wanted::Stop && self.view().observe(one) == ObservedState::Serving
        };
        let former: Vec<&Placement> = plan.placements.iter().filter(|one| is_former(one)).collect();
        if former.is_empty() && !matches!(rollout.state, RolloutState::Running | RolloutState::RollingBack) {
            return None;
        }
        let member = |one: &Placement, role: Role| {
            let target = SocketAddrV4::new(address(self.state, template_of(job, one.revision)?, one)?, port).to_string();
            let id = fingerprint(format!("{} {}", rollout.started.0, one.revision).as_bytes());
            let version = Some(Version { job: fingerprint(job.name.as_str().as_bytes()), id });
            let tried = trial.as_ref().filter(|_| role == Role::Direct);
            let (weight, counters) = tried.map_or((sample.weight, None), |own| own.side(one, old, new));
            Some(Member { target, weight, role, trial: counters, version, ..sample.clone() })
        };
        let active = active.into_iter().filter_map(|one| member(one, Role::Direct));
        let former = former.into_iter().filter_map(|one| member(one, Role::Former));
        Some(active.chain(former).chain(usual.iter().filter(|member| member.role != Role::Direct).cloned()).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_new_instances_get_their_share_whatever_their_number() {
        for (share, old, new) in [(10, 1, 1), (10, 8, 2), (50, 3, 1), (1, 4, 1), (25, 100, 25)] {
            let (each_old, each_new) = weights(share, old, new);
            let (to_old, to_new) = (usize::from(each_old) * old, usize::from(each_new) * new);
            assert!((100 * to_new).div_ceil(to_old + to_new).abs_diff(usize::from(share)) <= 1, "{share} {old} {new}");
        }
    }
}
