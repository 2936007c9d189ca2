//! Divides a site's requests between the old and the new instances of a job while a guard tries the new revision.

use super::{Resolver, autoscaled::named_job};
use crate::{
    network::dns_names::{address, is_routable},
    resource::fingerprint,
    workload::template::template_of,
};
use api::{
    ClusterState, Timestamp,
    plan::{Placement, RolloutState},
    resource::Backend,
    spec::JobSpec,
};
use programs::proxy::{Member, Role, TrialCounters};
use std::net::SocketAddrV4;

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

impl Resolver<'_> {
    /// Like [`Self::proxy_pool`], for the backend of a site. During a trial, an old instance serves beside its replacement.
    pub fn site_pool(&self, backend: &Backend) -> Vec<Member> {
        let usual = self.proxy_pool(std::slice::from_ref(backend));
        self.trial_pool(backend, &usual).unwrap_or(usual)
    }

    fn trial_pool(&self, backend: &Backend, usual: &[Member]) -> Option<Vec<Member>> {
        let (job, _) = named_job(self.state, backend)?;
        let (trial, sample) = (trial(self.state, job)?, usual.iter().find(|member| member.role == Role::Direct)?);
        let ready = self.state.job_plans.get(&job.name)?.placements.iter().filter(|one| is_routable(self.view(), one));
        let (new, old): (Vec<&Placement>, Vec<&Placement>) = ready.partition(|one| one.revision == trial.revision);
        if old.is_empty() || new.is_empty() {
            return None;
        }
        let ((old_weight, new_weight), port) = (weights(trial.share, old.len(), new.len()), sample.address()?.port());
        let member = |one: &Placement, weight, counters: &TrialCounters| {
            let target = SocketAddrV4::new(address(self.state, template_of(job, one.revision)?, one)?, port).to_string();
            Some(Member { target, weight, trial: Some(counters.clone()), ..sample.clone() })
        };
        let old = old.into_iter().filter_map(|one| member(one, old_weight, &trial.old));
        let new = new.into_iter().filter_map(|one| member(one, new_weight, &trial.new));
        Some(old.chain(new).chain(usual.iter().filter(|member| member.role != Role::Direct).cloned()).collect())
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
