//! Reads from the cluster state what the autoscaler needs to know about a job.

use super::rule::{cpu_limit, memory_limit};
use crate::{schedule::summary, template_of, traffic};
use api::{
    Bytes, ClusterState, Cpu, InstanceId, Name, Timestamp,
    plan::{Placement, RolloutState, Wanted},
    resource::Autoscaler,
    spec::JobSpec,
};
use std::collections::BTreeMap;

/// The state of a job, as far as it affects scaling.
#[derive(Clone, Debug, Default)]
pub struct ObservedJob {
    /// The stored number of instances.
    pub count: u32,
    pub stopped: bool,
    /// The instances that receive traffic. A slot has at most one, even during a rollout.
    pub serving: Vec<Instance>,
    /// The number of slots that fit on no server.
    pub unplaced: u32,
    /// Why the first of those slots does not fit.
    pub unplaced_reason: String,
    /// Whether an upgrade or a rollback is in progress.
    pub rolling_out: bool,
    /// The number of connections that proxies hold until an instance is ready.
    pub held_connections: u32,
    /// Why no request could wake the job, if its rule lets it sleep.
    pub sleep_obstacle: Option<String>,
}

/// An instance that receives traffic.
#[derive(Clone, Debug)]
pub struct Instance {
    pub id: InstanceId,
    pub server: Name,
    pub placed: Timestamp,
    /// The number of starts after the first. Each start begins a new warm-up.
    pub restarts: u32,
    /// The CPU limit, unless the rule has a basis.
    pub cpu_limit: Option<Cpu>,
    /// The CPU use that the rule's basis counts as 100%. Unlike a limit, it can be exceeded.
    pub cpu_basis: Option<Cpu>,
    /// The memory use that counts as 100%.
    pub memory_limit: Option<Bytes>,
}

/// Returns the state of a job that has this rule.
pub fn observe(state: &ClusterState, spec: &JobSpec, rule: &Autoscaler) -> ObservedJob {
    let mut job = ObservedJob { count: spec.count, stopped: spec.stopped, ..ObservedJob::default() };
    if rule.zero_after.is_some() {
        job.held_connections = traffic::waiting(state, &spec.name);
        job.sleep_obstacle = traffic::sleep_obstacle(state, &spec.name);
    }
    let Some(plan) = state.job_plans.get(&spec.name) else { return job };
    let serves = |one: &&Placement| one.wanted == Wanted::Run && one.belongs_to(spec.created) && state.is_ready(one);
    // As in DNS names and routes, the newest ready instance stands for its slot.
    let mut newest: BTreeMap<u32, &Placement> = BTreeMap::new();
    for placement in plan.placements.iter().filter(serves) {
        let chosen = newest.entry(placement.slot).or_insert(placement);
        if chosen.id < placement.id {
            *chosen = placement;
        }
    }
    job.serving = newest.values().map(|placement| instance(state, spec, rule, placement)).collect();
    let lacking = plan.waiting.iter().filter(|waiting| waiting.slot <= spec.count && !newest.contains_key(&waiting.slot));
    let unplaced: Vec<_> = lacking.filter(|waiting| waiting.after.is_none() && !waiting.paused).collect();
    job.unplaced = u32::try_from(unplaced.len()).unwrap_or(u32::MAX);
    job.unplaced_reason = unplaced.first().map(|first| summary(&first.reasons)).unwrap_or_default();
    // An upgrade that continues after a failure may never end, and must not prevent scaling.
    job.rolling_out = plan.rollout.as_ref().is_some_and(|rollout| {
        rollout.state == RolloutState::RollingBack || rollout.state == RolloutState::Running && rollout.message.is_none()
    });
    job
}

fn instance(state: &ClusterState, spec: &JobSpec, rule: &Autoscaler, placement: &Placement) -> Instance {
    let template = template_of(spec, placement.revision).unwrap_or(&spec.template);
    Instance {
        id: placement.id,
        server: placement.server.clone(),
        placed: placement.placed,
        restarts: state.report_of(placement).map_or(0, |report| report.restarts),
        cpu_limit: cpu_limit(template).filter(|_| rule.basis.is_none()),
        cpu_basis: rule.basis.map(|basis| basis.cpu.unwrap_or_else(|| template.cpu())).filter(|cpu| cpu.0 > 0),
        memory_limit: match rule.basis {
            Some(basis) => basis.memory.or_else(|| Some(template.memory())).filter(|memory| memory.0 > 0),
            None => memory_limit(template),
        },
    }
}
