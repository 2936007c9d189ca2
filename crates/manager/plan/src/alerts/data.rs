//! Detects backups that failed or are overdue, and replicas that are behind.

use super::{AlertKey, Detection, Inputs, Symptom};
use api::{
    Name, Span, Timestamp,
    alert::Condition,
    backup::BackupView,
    object::{ObjectKind, ObjectRef},
    problem::{Problem, ProblemCode},
    resource::{Db, Kind, Spec},
    volume::Volume,
};

/// How long the first copy of a volume may take.
const FIRST_COPY: Span = Span::seconds(3_600);

pub(super) fn detect(inputs: &Inputs<'_>, found: &mut Detection) {
    found.symptoms.extend(inputs.observed.backups.iter().filter_map(|view| backup(inputs, view)));
    found.symptoms.extend(inputs.state.volumes.values().filter_map(|one| volume(inputs, one)));
    for record in inputs.state.records.of_kind(Kind::Db) {
        if let Spec::Db(db) = &record.spec {
            database(inputs, &record.name, db, found);
        }
    }
}

fn backup(inputs: &Inputs<'_>, BackupView { name, status, every, next, .. }: &BackupView) -> Option<(AlertKey, Symptom)> {
    // A paused backup has no next run.
    let created = next.and(inputs.state.records.get(Kind::Backup, name))?.created;
    let (what, cause) = match status.failure() {
        Some((word, error)) => {
            ("failed", format!("{}: {}", word.replace('-', " "), error.message.lines().next().unwrap_or_default()))
        }
        None if is_overdue(status.saved.unwrap_or(created), *every, inputs.now) => {
            let last = status.saved.map_or_else(|| "has saved nothing yet".to_owned(), |at| format!("last saved at {at}"));
            ("is overdue", format!("it should run every {every}, and {last}"))
        }
        None => return None,
    };
    let symptom = Symptom {
        root: status.server.as_ref().and_then(|server| inputs.lost(server, name.project())),
        ..Symptom::new(format!("backup {name} {what}"), cause, format!("roost backup show {name}"))
    };
    Some((AlertKey::new(Condition::BackupFailed, ObjectRef::new(Kind::Backup, name)), symptom))
}

/// Whether a backup has missed a whole interval.
fn is_overdue(saved: Timestamp, every: Span, now: Timestamp) -> bool {
    saved.after(every).after(every) < now
}

fn volume(inputs: &Inputs<'_>, volume: &Volume) -> Option<(AlertKey, Symptom)> {
    let (wanted, holder, name) = (volume.replication.filter(|_| !volume.deleting)?, volume.holder.as_ref()?, &volume.name);
    let key = AlertKey::new(Condition::ReplicaBehind, ObjectRef::new(ObjectKind::Volume, name));
    let limit = wanted.max_copy_age().max((inputs.settings)(key.project).replica_lag);
    let late = volume.copies.iter().find_map(|(server, taken)| match taken {
        Some(at) => (inputs.now.since(*at) > limit).then(|| format!("the copy on {server} is from {at}")),
        None => (inputs.now.since(volume.created) > FIRST_COPY).then(|| format!("the first copy to {server} is not complete")),
    });
    let are_few = volume.copies.len() + 1 < wanted.copies.into();
    let cause = late.or_else(|| are_few.then(|| format!("too few servers are up for {} copies", wanted.copies)))?;
    let mut servers = volume.copies.keys().chain([holder]).chain(inputs.state.servers.keys().filter(|_| are_few));
    let root = servers.find_map(|server| inputs.lost(server, key.project));
    let symptom = Symptom::new(format!("a replica of volume {name} is behind"), cause, format!("roost volume show {name}"));
    Some((key, Symptom { root, ..symptom }))
}

fn database(inputs: &Inputs<'_>, name: &Name, db: &Db, found: &mut Detection) {
    let key = AlertKey::new(Condition::ReplicaBehind, ObjectRef::new(Kind::Db, name));
    let is_own =
        |problem: &Problem| problem.code == ProblemCode::FailoverImpossible && problem.object.as_ref() == Some(&key.object);
    if inputs.observed.measured.problems.iter().any(is_own) {
        return;
    }
    // A new leader needs some minutes to find that problem again.
    if db.lacks_standby() && !db.stopped && inputs.firing.contains(&key) {
        found.unknown.insert(key);
        return;
    }
    let Some(replica) = db.replica.as_ref().filter(|_| !db.stopped && db.upgrades.active().is_none()) else { return };
    let Some(status) = inputs.observed.replicas.get(name) else {
        found.unknown.insert(key);
        return;
    };
    let cause = match status.lag.filter(|lag| *lag > (inputs.settings)(key.project).replica_lag) {
        _ if status.replicating == Some(false) => format!("the replica on {replica} receives nothing from the primary"),
        Some(lag) => format!("the replica on {replica} has a lag of {lag}"),
        None => return,
    };
    let root = [&db.server, replica].into_iter().find_map(|server| inputs.lost(server, key.project));
    let symptom = Symptom::new(format!("the replica of database {name} is behind"), cause, format!("roost db show {name}"));
    found.symptoms.insert(key, Symptom { root, ..symptom });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_overdue_after_two_intervals() {
        assert_eq!([1_500, 2_001].map(|now| is_overdue(Timestamp(0), Span::seconds(1), Timestamp(now))), [false, true]);
    }
}
