//! Decides when a database's replica becomes synchronous, takes over or is replaced. `docs/design/database-failover.md` has the
//! protocol.
//!
//! *Invariant:* only a replica that the store records as synchronous takes over.

mod steps;

pub(crate) use steps::successor;
pub use steps::{Cause, Observation, SilentFailovers, Step, check_switch, has_ready_replica, next_step};

use super::{replica_name, upgrade};
use crate::{network::published_ports::ports_taken, storage::conflicts, workload::PortScope};
use api::{
    ClusterState, Error, Name, Result, Span, Timestamp,
    cluster::{generations::ConflictSubject, server::Liveness},
    primitives::name::database_volume,
    resource::{
        Db, Kind, Record, Spec,
        db::{Failover, Standby, StandbyState},
    },
    spec::ContainerSpec,
    volume::{AssignedVolume, Role, database_lease::DatabaseLease},
};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

/// The length of a primary's lease. It outlasts the election of a leader.
pub const LEASE: Span = Span::seconds(5);

/// Returns the databases with automatic fail-over.
pub fn automatic(state: &ClusterState) -> impl Iterator<Item = (&Record, &Db)> {
    state.records.of_kind(Kind::Db).filter_map(|record| match &record.spec {
        Spec::Db(db) if db.failover.is_automatic() => Some((record.as_ref(), db)),
        _ => None,
    })
}

/// Returns the epoch of a database's lease, which changes with the primary's server.
pub const fn epoch(db: &Db) -> u64 {
    db.history.primary.0
}

/// Whether the manager renews the lease that a server asks for.
pub fn may_renew(db: &Db, server: &Name, asked: u64) -> bool {
    db.server == *server && epoch(db) == asked && db.standby().state != StandbyState::TakingOver
}

/// Returns a server's part in the leases of databases, by volume.
pub(crate) fn assigned_leases(state: &ClusterState, server: &Name) -> BTreeMap<String, DatabaseLease> {
    let assign = |record: &Record, db: &Db| {
        let role = match db.standby().state {
            _ if db.server == *server => Role::Holder,
            _ if db.replica.as_ref() != Some(server) => return None,
            StandbyState::TakingOver => Role::Pending,
            _ => Role::Copy,
        };
        let volume = AssignedVolume {
            role,
            epoch: epoch(db),
            lease: Some(LEASE),
            copies: db.replica.iter().cloned().collect(),
            worker_holder: state.servers.get(&db.server).filter(|spec| spec.worker).map(|spec| spec.name.clone()),
            ..AssignedVolume::default()
        };
        Some((database_volume(&record.name), DatabaseLease { round: record.changed.0, volume }))
    };
    automatic(state).filter_map(|(record, db)| assign(record, db)).collect()
}

/// Whether a container may be placed before a server has removed its predecessor, which it may be unable to do. A former primary
/// has lost its lease, and the primary ignores a former replica.
pub(crate) fn ignores_predecessor(state: &ClusterState, container: &Name, server: &Name) -> bool {
    let Some((Kind::Db, owner)) = state.owners.get(container) else { return false };
    automatic(state).any(|(record, db)| record.name == *owner && db.server != *server)
}

/// Whether a container takes the place of the database's other container in a switch that is proposed or stored. It adds nothing
/// to its server, so it needs neither free capacity nor a server that accepts new instances.
pub(crate) fn inherits_place(state: &ClusterState, spec: &ContainerSpec) -> bool {
    let Some((Kind::Db, owner)) = state.owners.get(&spec.name) else { return false };
    let Some((record, db)) = automatic(state).find(|(record, _)| record.name == *owner) else { return false };
    let other = if spec.name == *owner {
        db.replica.as_ref()
    } else if replica_name(owner).is_ok_and(|replica| replica == spec.name) {
        Some(&db.server)
    } else {
        return false;
    };
    let is_stored = spec.created == db.history.primary && db.history.primary > record.created;
    let limits = spec.template.containers.first().map(|main| &main.limits);
    let keeps_limits = limits.is_some_and(|own| own.memory == db.limits.memory && own.cpu == db.limits.cpu);
    keeps_limits && (is_stored || spec.server.as_ref() == other)
}

/// Whether a server runs a release whose agent does not know the leases of databases.
fn lacks_leases(state: &ClusterState, server: &Name) -> bool {
    state.servers.get(server).is_some_and(|spec| ["0.1.", "0.2."].iter().any(|old| spec.facts.version.starts_with(old)))
}

/// Validates a change of the mode or the replica, and chooses a replica for an instance that gets automatic fail-over.
pub(super) fn admit(state: &ClusterState, name: &Name, spec: &mut Db, before: Option<&Db>) -> Result<()> {
    let was_automatic = before.is_some_and(|before| before.failover.is_automatic());
    if before.is_some_and(|before| before.failover != spec.failover && before.upgrades.active().is_some()) {
        return Err(Error::conflict(format!("{name} is being upgraded")).hint("wait until that is done"));
    }
    if !spec.failover.is_automatic() {
        return Ok(());
    }
    if let Some(server) = std::iter::once(&spec.server).chain(&spec.replica).find(|server| lacks_leases(state, server)) {
        return Err(Error::conflict(format!("the Roost on {server} is too old for automatic fail-over: upgrade it first")));
    }
    if spec.replica.is_some() {
        return Ok(());
    }
    if !was_automatic {
        spec.replica = replica_servers(state, name, spec).into_iter().next();
        if spec.replica.is_none() && spec.failover == Failover::Strict {
            return Err(Error::not_placed(format!("{name} could not commit, because no other server can run its replica")));
        }
    } else if before.is_some_and(|before| before.server == spec.server && before.replica.is_some()) {
        return Err(Error::conflict(format!("{name} needs its replica for automatic fail-over"))
            .hint(format!("turn that off first: roost db set {name} --failover manual")));
    }
    Ok(())
}

/// Restarts both containers when automatic fail-over is turned on or off, because the engines read its options at their start.
pub(super) fn note_mode_change(spec: &mut Db, before: &Db) {
    if spec.failover.is_automatic() != before.failover.is_automatic() {
        spec.history.restarts += 1;
        spec.history.standby = Standby::default();
    }
}

/// Returns the servers that could get a database's replica, best first: one that has had the database, then one that is not
/// the only manager, then one that is no worker, then the one with the most free disk space. A primary stops when it loses its
/// replica and all managers at once.
fn replica_servers(state: &ClusterState, name: &Name, db: &Db) -> Vec<Name> {
    let (volume, has_one_manager) = (database_volume(name), state.managers().len() == 1);
    let ranked = state.servers.iter().filter_map(|(server, spec)| {
        let usage = &state.reports.get(server)?.usage;
        let is_able =
            !lacks_leases(state, server) && ports_taken(state, &db.publish, name, PortScope::On(Some(server))).is_empty();
        let is_open = *server != db.server && spec.takes_workloads() && is_working(state, server) && is_able;
        let is_only_manager = has_one_manager && spec.manager;
        is_open.then(|| (Reverse((usage.volumes.contains(&volume), !is_only_manager, !spec.worker, usage.disk_free)), server))
    });
    BTreeSet::from_iter(ranked).into_iter().map(|(_, server)| server.clone()).collect()
}

fn is_working(state: &ClusterState, server: &Name) -> bool {
    state.liveness(server) == Liveness::Alive && state.disk_problem(server).is_none()
}

/// Whether the data of a database disagrees with its record. Only a user resolves that.
fn is_disputed(state: &ClusterState, name: &Name) -> bool {
    conflicts::find(state, ConflictSubject::Database, name.as_str()).is_some()
}

/// Identifies the store's last recovery.
fn recovery(state: &ClusterState) -> u64 {
    state.lost_ids.skipped.last().map_or(0, |range| range.end)
}

/// Whether the store records that the replica has every acknowledged commit, and has lost no change since.
pub fn is_synchronous(state: &ClusterState, db: &Db) -> bool {
    let standby = db.standby();
    matches!(standby.state, StandbyState::Synchronous | StandbyState::TakingOver) && standby.recovery == recovery(state)
}

/// Returns the spec with its replica in another state. Only the step from joining to synchronous vouches for the replica's data.
pub fn with_state(state: &ClusterState, db: &Db, next: StandbyState) -> Db {
    let (mut changed, known) = (db.clone(), db.standby());
    let recovery = if known.state == StandbyState::Joining { recovery(state) } else { known.recovery };
    changed.history.standby = Standby { state: next, replica: db.history.replica, recovery, ..known };
    changed
}

/// Returns the spec with a new replica. `now` is the time of the record that stores it.
pub fn with_replica(db: &Db, server: Option<&Name>, now: Timestamp) -> Db {
    let mut changed = Db { replica: server.cloned(), ..db.clone() };
    (changed.history.replica, changed.history.standby) = (now, Standby::default());
    changed
}

/// Returns the specs with which the replica takes over, in order of preference: with the former primary as the new replica, and
/// without a replica. `is_level` says that the primary has stopped cleanly, and that the replica has all of its transactions.
///
/// The list is empty unless the replica is synchronous.
pub fn promoted(state: &ClusterState, db: &Db, is_level: bool, now: Timestamp) -> Vec<Db> {
    let Some(server) = db.replica.clone().filter(|_| is_synchronous(state, db)) else { return Vec::new() };
    let mut moved = Db { server, ..upgrade::after_switch(db) };
    moved.history.primary = now;
    let mut swapped = with_replica(&moved, Some(&db.server), now);
    swapped.history.standby = Standby { replica: now, keeps_data: is_level, ..Standby::default() };
    let is_back = is_working(state, &db.server);
    is_back.then_some(swapped).into_iter().chain([with_replica(&moved, None, now)]).collect()
}
