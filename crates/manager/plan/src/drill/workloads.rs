//! The effects of a server's loss on containers and jobs, and on those that depend on them.

use super::{effect::Effect, instances::Fate, rehearsal::Rehearsal};
use crate::workload::Workload;
use api::{
    ClusterState, Name,
    drill::LossCause,
    plan::Owner,
    resource::{DbClient, Kind, Spec},
    spec::Condition,
};
use std::collections::{BTreeMap, BTreeSet};

/// Returns the kind and name under which users know a workload. That is its resource, if it belongs to one.
fn object<'a>(state: &'a ClusterState, workload: Workload<'a>) -> (&'static str, &'a Name) {
    match (state.owners.get(workload.name), workload.owner()) {
        (Some((kind, owner)), _) => (kind.as_str(), owner),
        (None, Owner::Job(name)) => ("job", name),
        (None, Owner::Container(name)) => ("container", name),
    }
}

/// Returns the effects on the workloads that lose instances. The containers of resources are judged with their resource.
pub(super) fn effects(rehearsal: &Rehearsal<'_>, fates: &[Fate<'_>]) -> Vec<Effect> {
    let is_part =
        |fate: &Fate<'_>| matches!(fate.workload.owner(), Owner::Container(name) if rehearsal.before.owners.contains_key(name));
    fates.iter().filter(|fate| !is_part(fate)).filter_map(|fate| effect(rehearsal.before, fate)).collect()
}

fn effect(state: &ClusterState, fate: &Fate<'_>) -> Option<Effect> {
    let (kind, name) = object(state, fate.workload);
    let with_data = fate.lost.iter().find(|lost| lost.cause == LossCause::Data);
    let Some(lost) = with_data.or(fate.lost.first()) else {
        let is_interrupted = fate.returning.len() == fate.instances;
        return is_interrupted.then(|| Effect::degraded(kind, name, "it is interrupted until it has started on another server"));
    };
    let reason = match fate.instances {
        1 => lost.reason.clone(),
        all => format!("it loses {} of {all} instances: {}", fate.lost.len(), lost.reason),
    };
    // A task serves nothing, and can be run again.
    let is_task = fate.workload.placements().iter().any(|one| fate.workload.runs_once(one));
    if is_task || (!fate.is_down() && with_data.is_none()) {
        return Some(Effect::degraded(kind, name, reason));
    }
    let fix = match lost.cause {
        LossCause::Container => Some("run it as a job, or keep its data in a volume with copies"),
        LossCause::Manager => Some("run instances on other servers too"),
        LossCause::NotPlaced => Some("add a server that can take it"),
        _ => None,
    };
    Some(Effect::outage(kind, name, reason).maybe_fix(fix.map(str::to_owned)))
}

/// Returns the workloads that keep running, but directly or indirectly depend on something that is down.
pub(super) fn dependants<'a>(rehearsal: &Rehearsal<'a>, fates: &[Fate<'a>]) -> BTreeMap<Owner<'a>, Effect> {
    let state = rehearsal.before;
    // A job's name stands for the job, even if its base container has that name too.
    let is_named = |owner: Owner<'_>| matches!(owner, Owner::Job(_)) || !state.jobs.contains_key(owner.name());
    let is_gone = |fate: &&Fate<'a>| fate.is_down() && is_named(fate.workload.owner());
    let mut down: BTreeSet<&Name> = fates.iter().filter(is_gone).map(|fate| fate.workload.name).collect();
    let mut found = BTreeMap::new();
    loop {
        let known = found.len();
        for workload in fates.iter().filter(|fate| !fate.is_down()).map(|fate| fate.workload) {
            if found.contains_key(&workload.owner()) {
                continue;
            }
            let storage = rehearsal.failed_storage(workload.template());
            let storage = storage.map(|record| format!("{} {}", record.spec.kind().as_str(), record.name));
            let other = || dependencies(state, workload).into_iter().find(|name| down.contains(name)).map(Name::to_string);
            let Some(needed) = storage.or_else(other) else { continue };
            let (kind, name) = object(state, workload);
            found
                .insert(workload.owner(), Effect::outage(kind, name, format!("it runs, but depends on {needed}, which is down")));
            down.extend(is_named(workload.owner()).then_some(workload.name));
        }
        if found.len() == known {
            return found;
        }
    }
}

/// Returns what a workload is known to need: what it starts after, the databases that name it as a client, and the other parts of
/// its app.
fn dependencies<'a>(state: &'a ClusterState, workload: Workload<'a>) -> Vec<&'a Name> {
    let after = workload.template().after.iter().filter(|after| after.is != Condition::Completed).map(|after| &after.name);
    let is_client =
        |client: &DbClient| matches!(client, DbClient::Job(name) | DbClient::Container(name) if name == workload.name);
    let databases = state.records.of_kind(Kind::Db);
    let databases = databases.filter(|record| matches!(&record.spec, Spec::Db(db) if db.clients.iter().any(is_client)));
    let apps = state.apps.values().filter(|app| app.parts.iter().any(|part| part.container == *workload.name));
    let parts = apps.flat_map(|app| &app.parts).map(|part| &part.container).filter(|part| *part != workload.name);
    after.chain(databases.map(|record| &record.name)).chain(parts).collect()
}
