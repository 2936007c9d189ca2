//! Chooses the next step for a database with automatic fail-over.

use super::{automatic, is_disputed, is_synchronous, is_working, replica_servers};
use crate::{
    diagnosis::overload,
    resource::db::{current_report, is_ready, replica_name, upgrade::awaits_switch},
};
use api::{
    ClusterState, Error, Name, Result, Span,
    cluster::server::Liveness,
    failure_detection::{self, MAX_TIMEOUT},
    primitives::name::database_volume,
    report::{Health, Phase},
    resource::{
        Db,
        db::{Failover, StandbyState},
    },
};

/// How long commits wait for a replica that does not acknowledge them. It covers the replica's reconnection after a restart.
const DETACH_AFTER: Span = Span::seconds(3);
/// How long a primary may fail to answer although its server renews the lease. It covers a restart.
const SILENCE_MAX: Span = Span::seconds(15);
/// How long a primary whose disk fails its test must have completed no commit. A disk that is merely slow fails that test too.
const COMMIT_GAP: Span = Span::seconds(3);
/// The pause after a fail-over from a silent primary before the next such one. It doubles with each in a row, up to [`PAUSE_MAX`].
const FIRST_PAUSE: Span = Span::seconds(60);
const PAUSE_MAX: Span = Span::seconds(16 * 60);
/// How long a replica may be missing or broken before it is replaced. It covers the reboot of a server.
const REPLACE_AFTER: Span = Span::seconds(300);
/// Like [`REPLACE_AFTER`], for the strict mode, in which writes wait meanwhile.
const REPLACE_STRICT_AFTER: Span = Span::seconds(30);

/// What the leader has observed of a database. Each duration is `None` unless its condition holds now.
#[derive(Clone, Copy, Debug, Default)]
pub struct Observation {
    /// Whether the manager has not renewed the primary's lease in time.
    pub has_lease_ended: bool,
    /// How long the primary has not answered.
    pub silent: Option<Span>,
    /// How long the primary has reported that no replica acknowledges its commits.
    pub unlinked: Option<Span>,
    /// How long a ready replica has neither acknowledged commits nor been catching up.
    pub stalled: Option<Span>,
    /// How long the instance has had no replica on a working server.
    pub alone: Option<Span>,
    /// How long the replica has got no new commit from a primary that is silent or has a failing disk.
    pub without_commit: Option<Span>,
    /// The longest recent delay of the two containers, their servers and the leader.
    pub delay: Span,
    pub failovers: Option<SilentFailovers>,
}

/// The fail-overs from a silent primary that this leader has started.
#[derive(Clone, Copy, Debug)]
pub struct SilentFailovers {
    pub count: u32,
    pub since_last: Span,
}

impl SilentFailovers {
    /// Returns the number that still counts. A primary that has lasted for twice the longest pause ends the series.
    pub const fn in_a_row(self) -> u32 {
        if self.since_last.0 < 2 * PAUSE_MAX.0 { self.count } else { 0 }
    }

    fn is_too_soon(self) -> bool {
        self.since_last < Span(FIRST_PAUSE.0.saturating_mul(2_u64.saturating_pow(self.count.saturating_sub(1)))).min(PAUSE_MAX)
    }
}

/// Why a replica takes over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    LeaseEnded,
    FailingDisk,
    Silence,
    Shutdown,
    Drain,
    Upgrade,
    Request,
}

impl Cause {
    /// Returns the reason for an event, as a statement about the primary.
    pub const fn describe(self) -> &'static str {
        match self {
            Self::LeaseEnded => "the primary's lease has ended",
            Self::FailingDisk => "the primary's disk fails",
            Self::Silence => "the primary does not answer",
            Self::Shutdown => "the primary is shutting down",
            Self::Drain => "the primary's server is draining",
            Self::Upgrade => "the primary has the old image",
            Self::Request => "a switch was requested",
        }
    }
}

/// A change to a database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Record that the replica may lack commits.
    Detach,
    /// Make commits wait for the replica, if it keeps up.
    Join,
    /// Record that the replica is synchronous, if it has all earlier commits.
    Confirm,
    TakeOver(Cause),
    /// Start a new replica on the first of these servers that admits it.
    Replace(Vec<Name>),
}

impl Observation {
    /// Whether a database's primary is frozen, as a backup does for a limited time. It is then not expected to answer.
    pub fn is_frozen(state: &ClusterState, name: &Name) -> bool {
        current_report(state, name).is_some_and(|report| report.phase == Phase::Frozen)
    }

    /// Whether a database's primary has not opened since its start. A probe would fail, and take processor time from the start.
    pub fn is_starting(state: &ClusterState, name: &Name) -> bool {
        current_report(state, name).is_some_and(|report| report.phase == Phase::Running && report.health == Health::Starting)
    }

    /// Whether a database lacks a replica on a working server. A server that receives nothing seems to work, but does not report
    /// the replica.
    pub fn is_alone(state: &ClusterState, name: &Name, db: &Db) -> bool {
        let is_reported = replica_name(name).is_ok_and(|replica| current_report(state, &replica).is_some());
        db.replica.as_ref().is_none_or(|server| !is_working(state, server)) || !is_reported
    }
}

/// Whether a primary has shown no sign of life for so long that it is dead, and whether its replica would do better.
fn is_worth_replacing(state: &ClusterState, name: &Name, db: &Db, seen: &Observation) -> bool {
    let is_overloaded = overload::may_be_slow(state, name, &db.server);
    let limit = if is_overloaded { MAX_TIMEOUT } else { failure_detection::timeout(SILENCE_MAX, seen.delay) };
    let is_dead = has_lasted(seen.silent, limit) && seen.without_commit.is_none_or(|time| time >= limit);
    // The replica has the same limits, and would get the same clients.
    let would_be_overloaded = overload::on_server(state, name, &db.server).is_some_and(overload::is_at_own_limit)
        || is_overloaded && db.replica.as_ref().is_some_and(|server| overload::of_server(state, server).is_some());
    is_dead && !would_be_overloaded && !seen.failovers.is_some_and(SilentFailovers::is_too_soon)
}

fn has_lasted(time: Option<Span>, limit: Span) -> bool {
    time.is_some_and(|time| time >= limit)
}

/// Returns the step that is due for a database.
pub fn next_step(state: &ClusterState, name: &Name, db: &Db, seen: &Observation) -> Option<Step> {
    let standby = db.standby().state;
    if db.stopped || standby == StandbyState::TakingOver || is_disputed(state, name) {
        return None;
    }
    if let Some(cause) = cause(state, name, db, seen).filter(|_| check_switch(state, name, db).is_ok()) {
        return Some(Step::TakeOver(cause));
    }
    // Without a working primary, the replica may be the only copy, so it keeps its state and its place.
    if seen.silent.is_some() || seen.has_lease_ended || state.disk_problem(&db.server).is_some() {
        return None;
    }
    // Commits would wait for a replica that reboots, until it counts as gone.
    let is_replica_away = state.planned_reboot().is_some_and(|own| own.is_away && db.replica.as_ref() == Some(&own.server));
    if is_replica_away && db.failover != Failover::Strict {
        return (standby != StandbyState::Detached).then_some(Step::Detach);
    }
    // A server whose agent is away may only be stalled. Its replica must stay synchronous if it can, or it could not take over.
    let may_be_stalled = db.replica.as_ref().is_some_and(|server| state.liveness(server) == Liveness::AgentAway);
    let is_gone = has_lasted(seen.unlinked, failure_detection::timeout(DETACH_AFTER, seen.delay))
        || seen.unlinked.is_some() && seen.alone.is_some() && !may_be_stalled;
    let is_linked = seen.unlinked.is_none() && has_ready_replica(state, name, db);
    match standby {
        // The strict mode still waits. But the engines acknowledge a commit whose wait is cancelled, so its replica may lack commits too.
        StandbyState::Joining | StandbyState::Synchronous if is_gone => Some(Step::Detach),
        StandbyState::Synchronous if !is_synchronous(state, db) => Some(Step::Detach),
        _ => replacement(state, name, db, seen).map(Step::Replace).or(match standby {
            StandbyState::Detached if is_linked => Some(Step::Join),
            StandbyState::Joining if is_linked => Some(Step::Confirm),
            _ => None,
        }),
    }
}

/// Returns why the primary should be replaced.
fn cause(state: &ClusterState, name: &Name, db: &Db, seen: &Observation) -> Option<Cause> {
    let is_draining = state.servers.get(&db.server).is_some_and(|spec| spec.draining);
    let has_target = db.replica.as_ref().and_then(|server| state.servers.get(server)).is_some_and(|spec| spec.is_schedulable());
    let is_committing = seen.without_commit.is_some_and(|time| time < failure_detection::timeout(COMMIT_GAP, seen.delay));
    let causes = [
        (seen.has_lease_ended, Cause::LeaseEnded),
        (state.disk_problem(&db.server).is_some() && !is_committing, Cause::FailingDisk),
        (is_worth_replacing(state, name, db, seen), Cause::Silence),
        (current_report(state, name).is_some_and(|report| report.phase == Phase::Stopping), Cause::Shutdown),
        (is_draining && has_target, Cause::Drain),
        (awaits_switch(db), Cause::Upgrade),
    ];
    causes.into_iter().find_map(|(applies, cause)| applies.then_some(cause))
}

/// Returns the server whose replica takes over by itself if a database's primary is lost, or is doing so.
pub(crate) fn successor<'a>(state: &'a ClusterState, name: &Name) -> Option<&'a Name> {
    let (_, db) = automatic(state).find(|(record, _)| record.name == *name)?;
    db.replica.as_ref().filter(|_| db.standby().state == StandbyState::TakingOver || check_switch(state, name, db).is_ok())
}

/// Whether a database's replica is ready, on a server that works and is not shutting down.
pub fn has_ready_replica(state: &ClusterState, name: &Name, db: &Db) -> bool {
    let stays = db.replica.as_ref().and_then(|server| state.reports.get(server)).is_some_and(|report| !report.is_shutting_down());
    stays && !Observation::is_alone(state, name, db) && replica_name(name).is_ok_and(|replica| is_ready(state, &replica))
}

/// Checks that a database's replica can take over now.
pub fn check_switch(state: &ClusterState, name: &Name, db: &Db) -> Result<()> {
    let refuse = |what: &str, hint: String| Err(Error::conflict(format!("{name} {what}")).hint(hint));
    if !db.failover.is_automatic() {
        return refuse("has no synchronous replica", format!("give it one: roost db set {name} --failover auto"));
    }
    if db.stopped {
        return refuse("is stopped", format!("start it: roost db start {name}"));
    }
    if db.upgrades.active().is_some() && !awaits_switch(db) || db.standby().state == StandbyState::TakingOver {
        return refuse("is being upgraded or switched", "see: roost operation list".to_owned());
    }
    if !is_synchronous(state, db) || !has_ready_replica(state, name, db) || is_disputed(state, name) {
        return refuse("has no replica that is ready and synchronous", format!("see: roost db show {name}"));
    }
    Ok(())
}

/// Returns the servers for a new replica, if one is due.
fn replacement(state: &ClusterState, name: &Name, db: &Db, seen: &Observation) -> Option<Vec<Name>> {
    let is_strict = db.failover == Failover::Strict;
    let is_overdue = has_lasted(seen.alone, if is_strict { REPLACE_STRICT_AFTER } else { REPLACE_AFTER });
    let is_due = match &db.replica {
        _ if db.upgrades.active().is_some() => false,
        None => is_overdue || !may_return(state, name, db),
        Some(server) if state.is_rebooting(server) => false,
        Some(server) => {
            // A replica that runs and cannot follow, for example because the primary has dropped its log, needs a fresh copy.
            let is_broken = db.standby().state == StandbyState::Detached && has_lasted(seen.stalled, REPLACE_AFTER);
            is_overdue || state.servers.get(server).is_none_or(|spec| spec.draining) || is_broken
        }
    };
    let mut servers = is_due.then(|| replica_servers(state, name, db))?;
    servers.retain(|server| !is_overdue || db.replica.as_ref() != Some(server));
    Some(servers).filter(|servers| !servers.is_empty())
}

/// Whether the former primary may be on a server that is away, or has not reported since its return. No server that could take a
/// replica has had the database then.
fn may_return(state: &ClusterState, name: &Name, db: &Db) -> bool {
    let volume = database_volume(name);
    let may_have_data = |server: &Name| state.reports.get(server).is_none_or(|report| report.usage.volumes.contains(&volume));
    let is_away = |server: &Name| state.liveness(server) != Liveness::Alive || !state.reports.contains_key(server);
    state.servers.keys().any(|server| is_away(server) && may_have_data(server))
        && !replica_servers(state, name, db).iter().any(may_have_data)
}
