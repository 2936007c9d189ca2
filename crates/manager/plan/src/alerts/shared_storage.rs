//! Detects shares and pools that cannot be written, lack copies, or are full.

use super::{AlertKey, Detection, Inputs, Symptom, writes::disk_key};
use crate::storage::shared;
use api::{
    alert::Condition,
    object::{ObjectKind, ObjectRef},
    problem::{Problem, ProblemCode},
    project::ProjectId,
    resource::{Kind, Record},
    volume::shared_health::{StorageHealth, StorageState},
};

/// How many percentage points below its threshold an alert about space resolves.
const MARGIN: u8 = 2;

pub(super) fn detect(inputs: &Inputs<'_>, found: &mut Detection) {
    for (record, _) in shared::sources(inputs.state) {
        let Some(health) = shared::health(inputs.state, record) else { continue };
        let key = |condition| AlertKey::new(condition, ObjectRef::new(record.spec.kind(), &record.name));
        if let Some((condition, what, cause)) = fault(&health) {
            found.symptoms.insert(key(condition), Symptom { root: root(inputs, &health), ..symptom(record, what, cause) });
        }
        let full = key(Condition::DiskFull);
        let margin = if inputs.firing.contains(&full) { MARGIN } else { 0 };
        let threshold = (inputs.settings)(full.project).disk_percent.saturating_sub(margin);
        if let Some(problem) = lack_of_space(&health) {
            found.symptoms.insert(full, symptom(record, "is full", problem.to_string()));
        } else if let Some(space) = health.space.filter(|space| space.used_percent >= threshold) {
            found.symptoms.insert(full, symptom(record, "is nearly full", format!("{} % is used", space.used_percent)));
        } else if health.space.is_none() && inputs.firing.contains(&full) {
            found.unknown.insert(full);
        }
    }
}

/// Whether an object is a share or pool in which writes may fail for lack of space.
pub(super) fn is_full(inputs: &Inputs<'_>, object: &ObjectRef) -> bool {
    let name = object.parsed_name().filter(|_| matches!(object.kind, ObjectKind::Other(Kind::Pool | Kind::Share)));
    let health = name.and_then(|name| shared::health(inputs.state, shared::find(inputs.state, &name)?));
    health.is_some_and(|health| lack_of_space(&health).is_some())
}

fn first<'a>(health: &'a StorageHealth, codes: &[ProblemCode]) -> Option<&'a Problem> {
    codes.iter().find_map(|code| health.coded_problems.iter().find(|problem| problem.code == *code))
}

fn lack_of_space(health: &StorageHealth) -> Option<&Problem> {
    first(health, &[ProblemCode::StorageFull, ProblemCode::StorageNoSpace])
}

/// Returns a problem that fails a client's write. One failed directory does so only in a share, which has no other.
fn refused_write(health: &StorageHealth) -> Option<&Problem> {
    let is_replicated = |place: &String| health.parts.len() > 1 && health.parts.iter().any(|part| part.path == *place);
    let mut unwritable = health.coded_problems.iter().filter(|problem| problem.code == ProblemCode::StorageUnwritable);
    let refused = unwritable.find(|problem| !problem.facts.get("place").is_some_and(is_replicated));
    refused.or_else(|| first(health, &[ProblemCode::MountFailed]))
}

/// Returns the condition, the description and the cause of the most serious fault, apart from a lack of space.
fn fault(health: &StorageHealth) -> Option<(Condition, &'static str, String)> {
    use ProblemCode::{ChunksLost, PartDown, PartUnreachable, SplitBrain, StorageUnwritable, TooFewReplicas};
    let (condition, what, problem) = if health.state == StorageState::Down {
        (Condition::DiskFailing, "is down", health.coded_problems.first()?)
    } else if let Some(problem) = refused_write(health) {
        // A closed port explains a failed write better than its error does.
        (Condition::DiskFailing, "refuses writes", first(health, &[PartUnreachable]).unwrap_or(problem))
    } else if let Some(problem) = first(health, &[StorageUnwritable]) {
        (Condition::DiskFailing, "has a failing disk", problem)
    } else if let Some(problem) = first(health, &[ChunksLost, SplitBrain]) {
        (Condition::DiskFailing, "has damaged files", problem)
    } else if let Some(problem) = first(health, &[PartDown, PartUnreachable, TooFewReplicas]) {
        (Condition::ReplicaBehind, "lacks copies", problem)
    } else {
        let cause = format!("files or chunks that lack a copy: {}", health.pending);
        return (health.pending > 0).then_some((Condition::ReplicaBehind, "lacks copies", cause));
    };
    Some((condition, what, problem.to_string()))
}

/// Returns the alert of a part's server whose disk fails, or that is lost.
fn root(inputs: &Inputs<'_>, health: &StorageHealth) -> Option<AlertKey> {
    health.parts.iter().find_map(|part| {
        let disk = inputs.state.disk_problem(&part.server).map(|_| disk_key(&part.server, ProjectId::DEFAULT));
        disk.or_else(|| inputs.lost(&part.server, ProjectId::DEFAULT))
    })
}

fn symptom(record: &Record, what: &str, cause: String) -> Symptom {
    let (kind, name) = (record.spec.kind().as_str(), &record.name);
    Symptom::new(format!("{kind} {name} {what}"), cause, format!("roost why {name}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        alerts::Observations,
        storage::shared::testing::{PORTS, cluster},
    };
    use api::{Timestamp, alert::AlertSettings};
    use serde_json::{Value, json};

    /// Returns the alerts of a pool whose servers report nothing wrong, apart from `last` on s3.
    fn alerts(last: Value) -> Vec<String> {
        let ((state, _), observed) = (cluster("gluster", [json!({}), json!({}), last]), Observations::default());
        let (mut found, at, settings) = (Detection::default(), Timestamp(0), &|_| AlertSettings::default());
        detect(&Inputs { state: &state, observed: &observed, settings, firing: &[].into(), now: at, wall: at }, &mut found);
        found.symptoms.iter().map(|(key, one)| format!("{}: {}", key.condition.as_str(), one.summary)).collect()
    }

    #[test]
    fn each_fault_of_a_pool_raises_an_alert() {
        let used = |percent: u8| json!({"mount": {"ready": {"size": 1, "used_percent": percent}}});
        let problem = |code: &str, place: &str| json!({"problems": [{"code": code, "facts": {"place": place}}]});
        assert!(alerts(json!({})).is_empty() && alerts(json!({"unconfirmed": true})).is_empty());
        for (report, expected) in [
            (used(95), "disk_full: pool tank is nearly full"),
            (used(99), "disk_full: pool tank is full"),
            (problem("storage_no_space", "/srv/tank"), "disk_full: pool tank is full"),
            (problem("storage_unwritable", "the mount"), "disk_failing: pool tank refuses writes"),
            (problem("storage_unwritable", "/srv/tank"), "disk_failing: pool tank has a failing disk"),
            (json!({"mount": {"failed": "no answer"}}), "disk_failing: pool tank refuses writes"),
            (json!({"parts": [{"port": PORTS[2], "damaged": 1}]}), "disk_failing: pool tank has damaged files"),
            (json!({"parts": [{"port": PORTS[2], "pending": 1}]}), "replica_behind: pool tank lacks copies"),
            (json!({"parts": [{"port": PORTS[2], "fault": "gone"}]}), "replica_behind: pool tank lacks copies"),
            (json!({"unreachable": [PORTS[0]]}), "replica_behind: pool tank lacks copies"),
        ] {
            assert_eq!(alerts(report), [expected]);
        }
    }
}
