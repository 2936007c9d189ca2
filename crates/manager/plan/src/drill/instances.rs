//! Compares the instances before and after the loss of a server, and says why each missing one does not come back.

use super::rehearsal::Rehearsal;
use crate::{
    schedule::summary,
    storage::locality,
    workload::{Workload, workloads},
};
use api::{
    ClusterState, Name,
    cluster::server::Liveness,
    drill::{LossCause, LostInstance, ReturningInstance},
    plan::{Owner, Placement, Wanted},
    report::Phase,
    spec::PodTemplate,
};
use std::collections::BTreeMap;

/// What becomes of the instances of a container or job that runs now.
pub(super) struct Fate<'a> {
    pub workload: Workload<'a>,
    /// The number of its instances before the loss.
    pub instances: usize,
    pub returning: Vec<ReturningInstance>,
    pub lost: Vec<LostInstance>,
}

impl Fate<'_> {
    /// Whether no instance is left.
    pub fn is_down(&self) -> bool {
        self.lost.len() == self.instances
    }
}

/// Returns the fate of every container and job that has a running instance.
pub(super) fn fates<'a>(rehearsal: &Rehearsal<'a>) -> Vec<Fate<'a>> {
    let later: BTreeMap<Owner<'_>, Workload<'_>> = workloads(&rehearsal.after).map(|one| (one.owner(), one)).collect();
    let fate = |workload: Workload<'a>| {
        let before = running(rehearsal.before, workload);
        let after = later.get(&workload.owner()).map(|later| running(&rehearsal.after, *later)).unwrap_or_default();
        let mut fate = Fate { workload, instances: before.len(), returning: Vec::new(), lost: Vec::new() };
        for old in before.values().filter(|old| old.server == *rehearsal.server || rehearsal.blocked.contains_key(&old.id)) {
            let name = workload.owner().instance_name(old);
            let outcome = match after.get(&old.slot) {
                Some(new) => rehearsal.blocked.get(&new.id).cloned().map_or(Ok(&new.server), Err),
                None => Err(why_unplaced(rehearsal, workload, old)),
            };
            match outcome {
                Ok(to) => fate.returning.push(ReturningInstance { name, to: to.clone() }),
                Err((cause, reason)) => fate.lost.push(LostInstance { name, server: old.server.clone(), cause, reason }),
            }
        }
        fate
    };
    workloads(rehearsal.before).map(fate).filter(|fate| fate.instances > 0).collect()
}

/// Returns the newest instance of each slot that runs or is about to.
fn running<'s>(state: &ClusterState, workload: Workload<'s>) -> BTreeMap<u32, &'s Placement> {
    let runs = |one: &&Placement| {
        let has_ended = state.report_of(one).is_some_and(|report| matches!(report.phase, Phase::Exited | Phase::Failed));
        let is_wanted = one.wanted == Wanted::Run && !workload.is_powered_off();
        is_wanted && !has_ended && state.liveness(&one.server) != Liveness::Lost
    };
    let mut all: Vec<&Placement> = workload.placements().iter().filter(runs).collect();
    all.sort_by_key(|one| one.id);
    all.into_iter().map(|one| (one.slot, one)).collect()
}

fn why_unplaced(rehearsal: &Rehearsal<'_>, workload: Workload<'_>, old: &Placement) -> (LossCause, String) {
    let template = workload.template_of(old).unwrap_or(workload.template());
    match workload.owner() {
        _ if rehearsal.loses_manager() => (LossCause::Manager, format!("the manager is lost with {}", rehearsal.server)),
        Owner::Container(name) => why_container(rehearsal, name, template),
        Owner::Job(name) => why_slot(rehearsal, name, old.slot, template),
    }
}

/// Returns the reason why a replicated volume of a template does not fail over.
fn refused_failover(rehearsal: &Rehearsal<'_>, template: &PodTemplate) -> Option<(LossCause, String)> {
    let error = template.volumes().find_map(|volume| rehearsal.failovers.get(volume)?.as_ref().err())?;
    Some((LossCause::Data, error.message.clone()))
}

fn why_container(rehearsal: &Rehearsal<'_>, name: &Name, template: &PodTemplate) -> (LossCause, String) {
    let server = rehearsal.server;
    if let Some(plan) = rehearsal.after.container_plans.get(name).filter(|plan| plan.placement.is_none()) {
        return (LossCause::NotPlaced, format!("its volumes fail over, but it cannot start there: {}", summary(&plan.waiting)));
    }
    refused_failover(rehearsal, template).unwrap_or_else(|| match rehearsal.before.owners.get(name) {
        Some((kind, owner)) => (LossCause::Container, format!("it is the part of {} {owner} on {server}", kind.as_str())),
        None => (LossCause::Container, format!("a standalone container stays on {server}, with its files")),
    })
}

fn why_slot(rehearsal: &Rehearsal<'_>, job: &Name, slot: u32, template: &PodTemplate) -> (LossCause, String) {
    let (state, server) = (&rehearsal.after, rehearsal.server);
    let (spec, plan) = (state.jobs.get(job), state.job_plans.get(job));
    if spec.is_some_and(|spec| spec.placement.global) {
        return (LossCause::Global, "a global job has one instance on each server".to_owned());
    }
    if let Some(refusal) = refused_failover(rehearsal, template) {
        return refusal;
    }
    let data = Vec::from_iter(locality::sources(state, template));
    let is_held = |volume: &&str| state.volumes.get(*volume).is_some_and(|volume| volume.holder.as_ref() == Some(server));
    let is_home = plan.is_some_and(|plan| plan.homes.iter().any(|home| home.slot == slot && home.server == *server));
    if is_home || data.iter().any(is_held) {
        let what = if data.is_empty() { "volumes of an earlier revision".to_owned() } else { data.join(", ") };
        return (LossCause::Data, format!("its data is only on {server}: {what}"));
    }
    match plan.and_then(|plan| plan.waiting.iter().find(|waiting| waiting.slot == slot)) {
        Some(waiting) if waiting.after.is_some() => (LossCause::Dependency, summary(&waiting.reasons)),
        _ if spec.and_then(|spec| spec.task.as_ref()).is_some_and(|task| task.retries == 0) => {
            (LossCause::Task, "a task without retries is not run again".to_owned())
        }
        Some(waiting) => (LossCause::NotPlaced, format!("no server can take it: {}", summary(&waiting.reasons))),
        None if spec.is_some_and(|spec| spec.is_task()) => (LossCause::Task, "the task has no retry left".to_owned()),
        None => (LossCause::NotPlaced, "the planner starts no replacement".to_owned()),
    }
}
