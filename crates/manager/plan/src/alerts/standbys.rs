//! Finds the databases with automatic fail-over that have been without their replica for too long.

use super::Measured;
use crate::resource::db::{failover, is_ready, replica_name};
use api::{
    ClusterState, Name, Span, Timestamp,
    network::request_chain::Status,
    object::ObjectRef,
    problem::{Problem, ProblemCode},
    resource::{Db, Kind, db::Failover},
};
use std::collections::BTreeMap;

/// How long a replica may not be synchronous. It covers a restart, and the reboot of most servers.
const UNPROTECTED_AFTER: Span = Span::seconds(120);
/// How long the strict mode may block writes. It covers a switch.
const BLOCKED_AFTER: Span = Span::seconds(10);

/// Since when each database has lacked its replica. A new leader starts these times again.
#[derive(Default)]
pub struct StandbyGaps {
    unprotected: BTreeMap<Name, Timestamp>,
    blocked: BTreeMap<Name, Timestamp>,
}

/// Returns the replicas that commits cannot do without. Their statuses tell a broken link from a replica that acknowledges
/// commits and is not synchronous yet.
pub fn strict_replicas(state: &ClusterState) -> Vec<Name> {
    let strict = failover::automatic(state)
        .filter(|(record, db)| db.failover == Failover::Strict && failover::has_ready_replica(state, &record.name, db));
    strict.filter_map(|(record, _)| replica_name(&record.name).ok()).collect()
}

impl StandbyGaps {
    /// Adds the databases that could not fail over, and those whose strict mode blocks writes. `statuses` has the answers of the
    /// [`strict_replicas`].
    pub fn report(&mut self, state: &ClusterState, statuses: &BTreeMap<Name, Status>, now: Timestamp, measured: &mut Measured) {
        let before = std::mem::take(self);
        for (record, db) in failover::automatic(state).filter(|(_, db)| !db.stopped) {
            let (name, object) = (&record.name, ObjectRef::new(Kind::Db, &record.name));
            let lasts = |known: &BTreeMap<Name, Timestamp>, kept: &mut BTreeMap<Name, Timestamp>| {
                now.since(*kept.entry(name.clone()).or_insert(known.get(name).copied().unwrap_or(now)))
            };
            let remedy = match db.replica.as_ref().and_then(|_| replica_name(name).ok()) {
                Some(replica) => format!("roost why {replica}"),
                None => "roost server list".to_owned(),
            };
            let problem = |code| Problem::new(code).with_object(object.clone()).with_remedy(remedy.clone());
            if is_blocked(state, name, db, statuses) && lasts(&before.blocked, &mut self.blocked) >= BLOCKED_AFTER {
                // The test of commits may hang for the same reason.
                measured.problems.retain(|other| other.object.as_ref() != Some(&object));
                measured.unknown.remove(&object);
                let fault = "the strict mode waits for a replica";
                measured.problems.push(problem(ProblemCode::DatabaseUnwritable).with_fact("fault", fault));
            }
            let is_protected = failover::is_synchronous(state, db) && failover::has_ready_replica(state, name, db);
            if !is_protected && lasts(&before.unprotected, &mut self.unprotected) >= UNPROTECTED_AFTER {
                let lack = match &db.replica {
                    Some(server) => format!("its replica on {server} is not ready and synchronous"),
                    None => "it has no replica".to_owned(),
                };
                measured.problems.push(
                    problem(ProblemCode::FailoverImpossible)
                        .with_detail(format!("{lack}, so nothing would take over from its primary")),
                );
            }
        }
    }
}

/// Whether a primary runs in the strict mode, and has no replica that acknowledges its commits.
fn is_blocked(state: &ClusterState, name: &Name, db: &Db, statuses: &BTreeMap<Name, Status>) -> bool {
    let status = replica_name(name).ok().and_then(|replica| statuses.get(&replica));
    let is_linked = failover::has_ready_replica(state, name, db) && status.is_none_or(|status| status.replicating != Some(false));
    db.failover == Failover::Strict && is_ready(state, name) && !is_linked
}
