//! The quotas of projects. A change that does not raise the usage always passes, so a project above its quota can shrink.

mod usage;

pub use crate::network::port_ranges::{check_new_ports, check_ranges_in_use};
pub use usage::{has_exited, slot_volume_size, usage};

use api::{
    Bytes, ClusterState, Cpu, Error, Result,
    project::{Project, ProjectId, Quota, Reservation},
    spec::JobSpec,
};
use std::{fmt::Display, sync::Arc};
use usage::Tally;

/// The least CPU and memory that a build reserves under a quota. With less, its commands could hardly start.
const BUILD_MIN: (Cpu, Bytes) = (Cpu(10), Bytes(16 << 20));

/// Returns a project's quota, which is empty if it has none.
pub fn of(state: &ClusterState, id: ProjectId) -> Quota {
    state.projects.get(id).map(|project| project.settings.quota).unwrap_or_default()
}

/// Checks that a change keeps a project within its quota.
pub fn check(before: &ClusterState, after: &ClusterState, id: ProjectId) -> Result<()> {
    let Some(project) = after.projects.get(id).filter(|project| project.settings.quota != Quota::default()) else {
        return Ok(());
    };
    let (old, new, quota) = (Tally::of(before, id), Tally::of(after, id), project.settings.quota);
    check_countable(before, project, &old, &new)?;
    let (old, new) = (old.usage, new.usage);
    check_amount(project, "instances", quota.instances, [old.instances, new.instances])?;
    check_amount(project, "CPU", quota.cpu, [old.cpu, new.cpu])?;
    check_amount(project, "memory", quota.memory, [old.memory, new.memory])?;
    check_amount(project, "storage", quota.storage, [old.storage, new.storage])?;
    check_amount(project, "ports", quota.ports, [old.ports, new.ports])
}

/// Checks that a new or changed job keeps its project within the quota.
pub fn check_job(state: &ClusterState, spec: &JobSpec) -> Result<()> {
    let mut after = state.clone();
    after.jobs.insert(spec.name.clone(), Arc::new(spec.clone()));
    check(state, &after, spec.name.project())
}

/// Returns the highest count that the quota allows a job, and the reason, if that is less than `wanted`.
pub fn limit_count(state: &ClusterState, spec: &JobSpec, wanted: u32) -> Option<(u32, String)> {
    if wanted <= spec.count {
        return None;
    }
    let refusal = |count| check_job(state, &JobSpec { count, ..spec.clone() }).err();
    let (mut allowed, mut refused, mut reason) = (spec.count, wanted, refusal(wanted)?);
    while refused - allowed > 1 {
        let middle = allowed.midpoint(refused);
        match refusal(middle) {
            Some(error) => (refused, reason) = (middle, error),
            None => allowed = middle,
        }
    }
    Some((allowed, reason.message))
}

/// Returns the limits of a new build, or `None` if no quota applies. Unless it requests a limit, a build gets half of what is free,
/// so that the project can still deploy, or the default limit if that is more.
pub fn reserve_build(state: &ClusterState, mut build: Reservation) -> Result<Option<Reservation>> {
    let Some(project) = state.projects.get(build.project) else { return Ok(None) };
    let (used, settings, quota) = (usage(state, project.id), &project.settings, project.settings.quota);
    if let Some(free) = quota.cpu.map(|limit| limit.0.saturating_sub(used.cpu.0)) {
        let share = Cpu(settings.default_cpu.unwrap_or_default().0.clamp(free / 2, free));
        let cpu = *build.cpu.insert(build.cpu.unwrap_or(share).max(BUILD_MIN.0));
        check_amount(project, "CPU", quota.cpu, [Cpu(0), Cpu(used.cpu.0.saturating_add(cpu.0))])?;
    }
    if let Some(free) = quota.memory.map(|limit| limit.0.saturating_sub(used.memory.0)) {
        let share = Bytes(settings.default_memory.unwrap_or_default().0.clamp(free / 2, free));
        let memory = *build.memory.insert(build.memory.unwrap_or(share).max(BUILD_MIN.1));
        check_amount(project, "memory", quota.memory, [Bytes(0), Bytes(used.memory.0.saturating_add(memory.0))])?;
    }
    Ok((quota.cpu.is_some() || quota.memory.is_some()).then_some(build))
}

/// Checks that a project's storage, with what is reserved, is within its quota.
pub fn check_storage(state: &ClusterState, id: ProjectId) -> Result<()> {
    let Some(project) = state.projects.get(id) else { return Ok(()) };
    check_amount(project, "storage", project.settings.quota.storage, [Bytes(0), usage(state, id).storage])
}

fn check_amount<T: Ord + Display>(project: &Project, what: &str, limit: Option<T>, [old, new]: [T; 2]) -> Result<()> {
    let Some(limit) = limit.filter(|limit| new > *limit && new > old) else { return Ok(()) };
    let name = &project.name;
    Err(Error::conflict(format!("the quota of project {name} for {what} is {limit}, and this needs {new}"))
        .hint(format!("see: roost project show {name}")))
}

/// Refuses more instances and volumes that could use any amount of something with a quota.
fn check_countable(before: &ClusterState, project: &Project, old: &Tally, new: &Tally) -> Result<()> {
    let (name, quota) = (&project.name, project.settings.quota);
    let unlimited = |what: &str, flag: &str| {
        Error::conflict(format!("project {name} has a quota for {what}, so every instance needs a limit: add {flag}"))
    };
    if quota.cpu.is_some() && new.without_cpu > old.without_cpu {
        return Err(unlimited("CPU", "--cpu"));
    }
    if quota.memory.is_some() && new.without_memory > old.without_memory {
        return Err(unlimited("memory", "--memory"));
    }
    let is_implicit = |volume: &String| {
        !before.volumes.contains_key(volume) && before.reports.values().any(|report| report.usage.volumes.contains(volume))
    };
    match new.without_size.difference(&old.without_size).find(|volume| quota.storage.is_some() && !is_implicit(volume)) {
        Some(volume) => Err(Error::conflict(format!("project {name} has a quota for storage, so volume {volume} needs a size"))
            .hint("create a named volume with --size first, and mount that")),
        None => Ok(()),
    }
}
