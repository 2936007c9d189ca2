//! Detects backups that failed, are overdue or are missing, and replicas that are behind.

use super::{AlertKey, Detection, Inputs, Symptom};
use crate::backup::contents::has_backup;
use api::{
    ClusterState, Name, Span, Timestamp,
    alert::Condition,
    backup::{BackupView, Subject},
    object::{ObjectKind, ObjectMeta, ObjectRef},
    problem::{Problem, ProblemCode},
    resource::{Db, Kind, Spec},
    spec::JobSpec,
    stack::StackOrigin,
    volume::Volume,
};

/// How long the first copy of a volume may take.
const FIRST_COPY: Span = Span::seconds(3_600);
/// How long a new application may lack its backups. Its first deployment adds them last.
const FIRST_DEPLOYMENT: Span = Span::seconds(3_600);
/// The annotation of an application's main job that records `--backup-to none`.
const DECLINED_BACKUP: &str = "autopilot/backup-to";

pub(super) fn detect(inputs: &Inputs<'_>, found: &mut Detection) {
    found.symptoms.extend(inputs.observed.backups.iter().filter_map(|view| backup(inputs, view)));
    found.symptoms.extend(inputs.state.jobs.values().filter_map(|job| missing_backup(inputs.state, job, inputs.now)));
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

/// Reports an application whose data has no backup, although it has not declined them. Only an administrator's deployment adds one.
fn missing_backup(state: &ClusterState, job: &JobSpec, now: Timestamp) -> Option<(AlertKey, Symptom)> {
    let is_due = |main: &ObjectMeta| {
        main.annotations.contains_key(StackOrigin::ANNOTATION)
            && !main.annotations.contains_key(DECLINED_BACKUP)
            && now.since(main.created) > FIRST_DEPLOYMENT
    };
    let main = state.metadata.get(&ObjectRef::new(ObjectKind::Job, &job.name).path()).filter(|main| is_due(main))?;
    let stack = main.owner.as_ref().filter(|owner| owner.kind == ObjectKind::Stack && !has_backup(state, &Subject::Cluster))?;
    let is_member = |db: &Name| {
        let owner = state.metadata.get(&ObjectRef::new(Kind::Db, db).path()).and_then(|metadata| metadata.owner.as_ref());
        owner.is_some_and(|owner| owner.kind == stack.kind && owner.name == stack.name)
    };
    let databases = state.records.of_kind(Kind::Db).filter(|db| is_member(&db.name)).map(|db| Subject::Db(db.name.clone()));
    let saves_volumes = has_backup(state, &Subject::Job(job.name.clone()));
    let volumes = job.template.volumes().filter(|_| !saves_volumes).map(|name| Subject::Volume(name.to_owned()));
    let (unsaved, name) = (databases.chain(volumes).find(|subject| !has_backup(state, subject))?, &stack.name);
    let symptom = Symptom::new(
        format!("application {name} has data without a backup"),
        format!("nothing saves {unsaved}, and only an administrator can add a backup"),
        format!("roost autopilot --name {name}"),
    );
    Some((AlertKey::new(Condition::BackupFailed, ObjectRef::new(ObjectKind::Stack, name)), symptom))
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
    use api::{
        resource::Record,
        spec::{ContainerTemplate, ImageRef, PodTemplate},
    };
    use serde_json::{Value, json};

    const UID: &str = "00000000-0000-4000-8000-000000000001";

    fn record(kind: &str, spec: &Value) -> Record {
        let record = json!({"name": "shop-db", "generation": 1, "created": 0, "changed": 0, "kind": kind, "spec": spec});
        api::json::from_value(record).unwrap()
    }

    /// Returns a cluster with the application `shop` and its database, whose main job has these annotations.
    fn application(annotations: &Value) -> ClusterState {
        let mut state = ClusterState::default();
        state.records.insert(record("db", &json!({"engine": "mysql", "server": "s1"})).into());
        for object in [ObjectRef::new(ObjectKind::Job, "shop"), ObjectRef::new(Kind::Db, "shop-db")] {
            let metadata = json!({
                "kind": object.kind, "project": "default", "name": object.name, "uid": UID, "generation": 1, "created": 0,
                "annotations": annotations, "owner": {"kind": "stack", "name": "shop"},
            });
            state.metadata.insert(object.path(), api::json::from_value::<ObjectMeta>(metadata).unwrap().into());
        }
        state
    }

    #[test]
    fn an_application_without_a_backup_is_reported_unless_it_has_declined_one() {
        let name = Name::parse("job", "shop").unwrap();
        let main = ContainerTemplate::new(name.clone(), ImageRef { name: "shop".to_owned(), digest: None });
        let (job, late) = (JobSpec::new(name, PodTemplate::new(main), Timestamp(0)), Timestamp(2 * FIRST_DEPLOYMENT.0));
        let mut state = application(&json!({"autopilot/source": "Dockerfile"}));
        assert!(missing_backup(&state, &job, late).unwrap().1.cause.contains("db/shop-db"));
        assert!(missing_backup(&state, &job, Timestamp(1)).is_none());
        for other in [json!({}), json!({"autopilot/source": "Dockerfile", "autopilot/backup-to": "none"})] {
            assert!(missing_backup(&application(&other), &job, late).is_none());
        }
        state.records.insert(record("backup", &json!({"subject": {"kind": "db", "name": "shop-db"}, "to": "/saved"})).into());
        assert!(missing_backup(&state, &job, late).is_none());
    }

    #[test]
    fn a_backup_is_overdue_after_two_intervals() {
        assert_eq!([1_500, 2_001].map(|now| is_overdue(Timestamp(0), Span::seconds(1), Timestamp(now))), [false, true]);
    }
}
