//! The automatic fail-over of databases in a drill.

use super::effect::Effect;
use api::{
    ClusterState, Name, Timestamp,
    cluster::server::Liveness,
    resource::{
        Db, Kind, Record, Spec,
        db::{Failover, History},
    },
};
use std::sync::Arc;

/// Returns the server whose replica takes over from a database's primary, which is lost in this state.
fn successor<'a>(state: &'a ClusterState, name: &Name, db: &Db) -> Option<&'a Name> {
    crate::resource::db::promotable_replica(state, name).filter(|_| crate::db_failover::is_synchronous(state, db) && !db.stopped)
}

/// Promotes the replicas that take over from the primaries on a lost server. Returns each database with its new server.
pub(super) fn promote(state: &mut ClusterState, lost: &Name, now: Timestamp) -> Vec<(Name, Name)> {
    let (seen, mut promoted) = (state.clone(), Vec::new());
    for record in seen.records.of_kind(Kind::Db) {
        let Spec::Db(db) = &record.spec else { continue };
        let Some(server) = successor(&seen, &record.name, db).filter(|_| db.server == *lost) else { continue };
        let next = Db { server: server.clone(), replica: None, history: History { primary: now, ..db.history }, ..db.clone() };
        state.records.insert(Arc::new(Record { spec: Spec::Db(next), ..Record::clone(record) }));
        promoted.push((record.name.clone(), server.clone()));
    }
    if !promoted.is_empty() {
        crate::expand(state);
    }
    promoted
}

/// Returns the effect on a database that is left with its primary on `server`, and without a replica. A strict one takes writes
/// only once another server has a replica.
pub(super) fn without_replica(state: &ClusterState, name: &Name, db: &Db, server: &Name) -> Effect {
    let kind = Kind::Db.as_str();
    let reason =
        if db.server == *server { "it loses its replica".to_owned() } else { format!("its replica on {server} takes over") };
    if db.failover != Failover::Strict {
        return Effect::degraded(kind, name, reason);
    }
    let mut spare = state.servers.values().filter(|one| one.name != *server && one.takes_workloads());
    match spare.any(|one| state.liveness(&one.name) == Liveness::Alive) {
        true => Effect::degraded(kind, name, format!("{reason}, and writes wait until another server has a replica")),
        false => Effect::outage(kind, name, format!("{reason}, and its strict mode blocks writes without a replica"))
            .fix("add a server that can take a new replica"),
    }
}
