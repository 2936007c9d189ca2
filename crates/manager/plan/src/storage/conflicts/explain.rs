//! Describes conflicts, and what the deletion of a server affects.

use super::{active, held_by};
use crate::storage::inventory::holdings;
use crate::storage::shared;
use api::{
    ClusterState, Name, Target,
    cluster::generations::{ConflictCause, ConflictSubject, DataConflict, DataConflictView},
    plan::Owner,
    resource::{Kind, Spec},
    view::Explanation,
};
use std::collections::BTreeSet;

/// The most conflicts that one explanation lists.
const MAX_LISTED: usize = 10;

/// Returns a conflict with its explanation.
pub fn view(conflict: &DataConflict) -> DataConflictView {
    DataConflictView { conflict: conflict.clone(), reason: reason(conflict), fix: fix(conflict) }
}

/// Returns the message of an instance that a conflict holds.
pub(super) fn hold_message(conflict: &DataConflict) -> String {
    format!("{}, see: roost cluster conflicts", reason(conflict))
}

fn data(conflict: &DataConflict) -> String {
    let name = &conflict.name;
    match conflict.subject {
        ConflictSubject::Database => format!("the data of database {name}"),
        ConflictSubject::Container | ConflictSubject::Instance => format!("the data of {name}"),
        ConflictSubject::Volume => format!("volume {name}"),
    }
}

/// Returns one sentence that names both sides of a conflict.
fn reason(conflict: &DataConflict) -> String {
    let (data, server) = (data(conflict), &conflict.server);
    // Two copies of a disk can reach the same number separately.
    let differ = conflict.recorded_generation != conflict.found_generation;
    let [recorded, found] = [conflict.recorded_generation, conflict.found_generation]
        .map(|generation| generation.filter(|_| differ).map(|number| format!(" (generation {number})")).unwrap_or_default());
    // The generation of a disk says nothing about data that is not there.
    let recorded = if conflict.cause == ConflictCause::Missing { String::new() } else { recorded };
    let problem = match (conflict.cause, &conflict.newer) {
        (ConflictCause::Superseded, Some(newer)) => {
            return format!("{data} is recorded on {server}{recorded}, but {newer} has newer data{found} from lost changes");
        }
        (ConflictCause::Superseded | ConflictCause::Demoted, _) => {
            format!("lost changes took the primary off {server}, and may have promoted its replica")
        }
        (ConflictCause::Missing, _) => format!("{server} does not have it"),
        (ConflictCause::DiskReverted, _) => format!("the disk of {server} has gone back to an earlier state{found}"),
        (ConflictCause::DiskReplaced, _) => format!("{server} has another disk now"),
        (ConflictCause::ServerDeleted, _) => "that server was deleted".to_owned(),
    };
    let copy = if conflict.subject == ConflictSubject::Database { "replica" } else { "copy" };
    let newer = conflict.newer.as_ref().map(|newer| format!(", and {newer} has a {copy}")).unwrap_or_default();
    format!("{data} is recorded on {server}{recorded}, but {problem}{newer}")
}

/// Returns the commands that resolve a conflict.
fn fix(conflict: &DataConflict) -> String {
    let (name, server) = (&conflict.name, &conflict.server);
    let keep = format!("roost cluster conflicts {name} --keep recorded");
    let recorded = match conflict.cause {
        ConflictCause::Missing | ConflictCause::ServerDeleted => format!("start without that data: {keep}"),
        _ => format!("start on what {server} has: {keep}"),
    };
    let newer = match (conflict.subject, conflict.cause, &conflict.newer) {
        (_, ConflictCause::Demoted, _) => "start the replica's server".to_owned(),
        (_, _, None) => return recorded,
        (ConflictSubject::Database, cause, Some(_)) if cause != ConflictCause::Superseded => {
            format!("use the replica: roost db promote {name}")
        }
        (ConflictSubject::Container, _, Some(_)) if conflict.stray.is_none() => {
            format!("leave only the newer container, as a stray: roost rm {name}")
        }
        (_, _, Some(newer)) => format!("use the newer data on {newer}: roost cluster conflicts {name} --keep newer"),
    };
    format!("{newer}; or {recorded}")
}

/// Adds to an explanation the conflicts that hold its target, or that concern its server.
pub(crate) fn with_conflicts(state: &ClusterState, target: &Target, mut why: Explanation) -> Explanation {
    let name = &target.name;
    let own = state.placements_named(name).filter(|(_, one)| target.slot.is_none_or(|slot| one.slot == slot));
    let ids: BTreeSet<_> = own.map(|(_, one)| one.id).collect();
    let instance = target.slot.map_or_else(|| name.to_string(), |slot| format!("{name}/{slot}"));
    let concerns = |conflict: &&DataConflict| {
        conflict.subject != ConflictSubject::Volume && conflict.name == instance
            || conflict.server == *name
            || held_by(state, conflict).iter().any(|one| ids.contains(&one.id))
    };
    let all: Vec<_> = active(state).filter(concerns).take(MAX_LISTED).collect();
    let Some(first) = all.first() else { return why };
    let is_instance = target.slot.is_some() || state.containers.contains_key(name);
    why.facts.splice(0..0, all.iter().skip(usize::from(is_instance)).map(|conflict| reason(conflict)));
    if is_instance {
        why.answer = format!("{instance} is waiting: {}", reason(first));
    }
    Explanation { fix: Some(fix(first)), ..why }
}

/// Returns a line for every database, container, instance, volume, share and pool on a server, with what its deletion does to it.
pub fn deletion_effects(state: &ClusterState, server: &Name) -> Vec<String> {
    let (mut lines, mut listed) = (Vec::new(), BTreeSet::new());
    for holding in holdings::on(state, server) {
        let name = &holding.name;
        let has_copies = holding.template.volumes().any(|name| state.volumes.get(name).is_some_and(|one| !one.copies.is_empty()));
        let next = if has_copies { "follows its volume" } else { "waits until you decide" };
        lines.push(match (holding.subject, holding.replica) {
            (ConflictSubject::Database, Some(replica)) => {
                format!("database {name} loses its primary, and waits until you promote its replica on {replica}")
            }
            (ConflictSubject::Database, None) => format!("database {name} loses all its data, and {next}"),
            (ConflictSubject::Container, _) => format!("container {name} loses its files, and {next}"),
            _ => format!("instance {name} loses its data on {server}, and {next}"),
        });
        listed.insert(holding.name);
    }
    for record in state.records.of_kind(Kind::Db) {
        if matches!(&record.spec, Spec::Db(db) if db.replica.as_ref() == Some(server)) {
            lines.push(format!("database {} loses its replica", record.name));
            listed.insert(format!("{}-replica", record.name));
        }
    }
    for (owner, placement) in state.placements().filter(|(_, one)| one.server == *server) {
        let name = owner.instance_name(placement);
        lines.extend((!listed.contains(&name)).then(|| match owner {
            Owner::Container(_) => format!("container {name} is removed from {server}"),
            Owner::Job(_) => format!("instance {name} is removed from {server}"),
        }));
    }
    lines.extend(volume_effects(state, server));
    lines.extend(shared::sources_on(state, server).map(|source| format!("{source} loses its data on {server}")));
    lines
}

fn volume_effects(state: &ClusterState, server: &Name) -> Vec<String> {
    let mut lines = Vec::new();
    for volume in state.volumes.values() {
        let (name, copies) = (&volume.name, Vec::from_iter(volume.copies.keys().map(Name::as_str)).join(", "));
        lines.extend(match volume.holder.as_ref() == Some(server) {
            true if copies.is_empty() => Some(format!("volume {name} loses its only copy")),
            true => Some(format!("volume {name} loses its live data, and keeps its copies on {copies}")),
            false => volume.copies.contains_key(server).then(|| format!("volume {name} loses its copy on {server}")),
        });
    }
    // A server that was down when the manager started has no report, but its containers still name their volumes.
    let mut unregistered = state.reports.get(server).map(|report| report.usage.volumes.clone()).unwrap_or_default();
    unregistered.retain(|name| state.volumes.get(name).is_none_or(|one| one.holder.is_some() && !one.servers().contains(server)));
    unregistered.extend(holdings::on(state, server).flat_map(|holding| holding.volumes(state)));
    lines.extend(unregistered.iter().map(|name| format!("volume {name} on {server} is lost")));
    lines
}
