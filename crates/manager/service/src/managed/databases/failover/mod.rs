//! Automatic fail-over: watches the instances that have it, and carries out the steps of [`plan::db_failover`].
//!
//! *Invariant:* a step is stored only if the instance's record is still the one for which it was checked.

mod leases;
mod planned;
mod takeover;
mod watch;

pub(super) use leases::Leases;
pub use watch::Watch;

use super::{Databases, db_ref, promotion::replica_name};
use crate::state::records;
use admit::Actor;
use api::{
    ClusterState, Error, Name, Result, Span,
    cluster::{event::EventReason, server::Liveness},
    failure_detection, path,
    primitives::name::database_volume,
    resource::{Db, Kind, Record, db::StandbyState},
    volume::database_lease::{RetireData, SettledLease},
};
use base::env::timer;
use cluster::{Transaction, clock};
use plan::{
    db_failover::{self, Cause, LEASE, Observation, Step},
    diagnosis::overload,
};
use serde::{Serialize, de::DeserializeOwned};
use std::time::Duration;
use tokio::{
    io,
    time::{sleep, timeout},
};
use watch::Since;

/// The actor of the steps that the manager takes by itself.
static SYSTEM: Actor = Actor::system("databases");
/// The timeout for a probe of a primary or an agent without recent delays.
const PROBE_TIMEOUT: Span = Span::seconds(3);
/// The longest timeout for a subcommand of the script. A primary's log position may follow a checkpoint.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(10);
/// The time between two probes of a primary whose replica is synchronous and linked. Each probe starts a client of the engine.
const CALM_INTERVAL: Duration = Duration::from_secs(2);
/// The time between two probes of any other primary.
const ALERT_INTERVAL: Duration = Duration::from_millis(500);
/// The time between two attempts to move a replica's earlier data to the trash.
const RETIRE_INTERVAL: Duration = Duration::from_secs(30);

/// Stages the first of these specs whose containers are admitted, as the next version of a record that has not changed.
fn stage_first(txn: &mut Transaction, seen: &Record, specs: impl FnOnce(&ClusterState, &Record) -> Vec<Db>) -> Result<Db> {
    let state = txn.state();
    let current = records::find(&state, Kind::Db, &seen.name)?;
    if current.changed != seen.changed {
        return Err(Error::conflict(format!("db {} was changed meanwhile", seen.name)));
    }
    let next = first_admitted(&state, &current, specs)?;
    txn.put(&next)?;
    records::db_spec(&next).cloned().ok_or_else(|| Error::failed(format!("{} is no database", seen.name)))
}

/// Returns the next version of a record, with the first admitted spec. `specs` gets that version, for its time.
fn first_admitted(
    state: &ClusterState,
    current: &Record,
    specs: impl FnOnce(&ClusterState, &Record) -> Vec<Db>,
) -> Result<Record> {
    let next = records::next_version(Some(current), &current.name, current.spec.clone(), None)?;
    let mut refusal = Error::conflict(format!("{} has no synchronous replica", current.name));
    for spec in specs(state, &next) {
        let record = Record { spec: spec.into(), ..next.clone() };
        match admit::resource::check(state, &record, clock::now()) {
            Ok(()) => return Ok(record),
            Err(error) => refusal = error,
        }
    }
    Err(refusal)
}

/// Stages another state of an instance's replica, if its record has not changed. The containers stay where they are, so this needs
/// no admission.
fn stage_state(txn: &mut Transaction, seen: &Record, next: StandbyState) -> Result<()> {
    let (state, name) = (txn.state(), &seen.name);
    let current = records::find(&state, Kind::Db, name)?;
    let db = records::db_spec(&current).filter(|_| current.changed == seen.changed);
    let db = db.ok_or_else(|| Error::conflict(format!("db {name} was changed meanwhile")))?;
    txn.put(&records::next_version(Some(&current), name, db_failover::with_state(&state, db, next).into(), None)?)
}

impl Databases {
    /// Probes an instance, and takes the step that is due. Returns the time until the next call, or `None` if the instance has no
    /// automatic fail-over.
    pub async fn supervise(&self, name: &Name, watch: &mut Watch) -> Result<Option<Duration>> {
        let state = self.cluster.state();
        let Some((record, db)) = db_failover::automatic(&state).find(|(record, _)| record.name == *name) else { return Ok(None) };
        watch.begin([db.history.primary.0, db.history.replica.0], db.stopped);
        if db.standby().state == StandbyState::TakingOver {
            return self.resume_if_abandoned(record).await.map(|()| Some(ALERT_INTERVAL));
        }
        let (seen, is_linked) = self.observe(record, db, watch).await;
        if let Some(step) = db_failover::next_step(&self.cluster.state(), name, db, &seen) {
            let is_for_silence = step == Step::TakeOver(Cause::Silence);
            self.take_step(record, db, step).await?;
            if is_for_silence {
                watch.count_failover();
            }
        }
        if is_linked {
            self.retire_old_data(name, watch).await;
        }
        let is_calm = db.stopped || is_linked && db.standby().state == StandbyState::Synchronous;
        let pause = if is_calm { CALM_INTERVAL } else { ALERT_INTERVAL };
        let pause = self.remaining_lease(name, db).map_or(pause, |left| pause.min(left.duration()));
        watch.due = Some(timer() + pause);
        Ok(Some(pause))
    }

    /// Probes the primary. Returns what is known of the instance, and whether a replica acknowledges its commits.
    async fn observe(&self, record: &Record, db: &Db, watch: &mut Watch) -> (Observation, bool) {
        let (name, began) = (&record.name, timer());
        let answer = self.probe(record, db, watch.delay()).await;
        let (is_linked, state) = (answer.as_deref().map(|answer| answer == "linked"), self.cluster.state());
        if let Some(is_linked) = is_linked {
            watch.record_answer(began.elapsed(), is_linked && db.standby().state == StandbyState::Synchronous);
        }
        let is_in_doubt = answer.is_none() || state.disk_problem(&db.server).is_some();
        let commit = if is_in_doubt { self.last_commit(&state, name, db).await } else { None };
        let is_stalled = answer.as_deref() == Some("unlinked") && db_failover::has_ready_replica(&state, name, db);
        let (now, servers) = (timer(), std::iter::once(&db.server).chain(&db.replica));
        let is_silent = answer.is_none();
        if Observation::is_frozen(&state, name) {
            watch.silent = Since::default();
        }
        let seen = Observation {
            has_lease_ended: self.remaining_lease(name, db).is_none(),
            silent: watch.silent.track(is_silent, now.min(began + PROBE_TIMEOUT.duration())),
            unlinked: watch.unlinked.track(is_linked == Some(false), now),
            stalled: watch.stalled.track(is_stalled, now),
            alone: watch.alone.track(Observation::is_alone(&state, name, db), now),
            without_commit: watch.track_commit(commit),
            delay: servers.map(|server| self.agents.delays.recent(server)).fold(watch.delay(), Span::max),
            failovers: watch.failovers(),
        };
        (seen, is_linked == Some(true))
    }

    /// Tells the primary the current round, and returns `linked` if a replica acknowledges its commits, `behind` if one is catching
    /// up, or else `unlinked`. Returns `None` if the primary does not answer.
    async fn probe(&self, record: &Record, db: &Db, delay: Span) -> Option<String> {
        let (name, state) = (&record.name, self.cluster.state());
        if db.stopped || state.liveness(&db.server) != Liveness::Alive || Observation::is_starting(&state, name) {
            return None;
        }
        let limit = failure_detection::timeout(PROBE_TIMEOUT, delay.max(self.agents.delays.recent(&db.server))).duration();
        let limit = if overload::may_be_slow(&state, name, &db.server) { SCRIPT_TIMEOUT } else { limit.min(SCRIPT_TIMEOUT) };
        let lease_ends = async {
            sleep(PROBE_TIMEOUT.duration()).await;
            while let Some(left) = self.remaining_lease(name, db) {
                sleep(left.duration()).await;
            }
        };
        let round = record.changed.0.to_string();
        let arguments = ["standby", &round, programs::database::commit_mode(db)];
        tokio::select! {
            biased;
            answer = self.ask(name, &arguments, limit) => answer.ok(),
            () = lease_ends => None,
        }
    }

    /// Asks the replica for the last commit that it has got. That shows whether the primary works, without waiting for it.
    async fn last_commit(&self, state: &ClusterState, name: &Name, db: &Db) -> Option<String> {
        let may_work = !db.stopped && state.liveness(&db.server) == Liveness::Alive && self.remaining_lease(name, db).is_some();
        if !may_work || !db_failover::has_ready_replica(state, name, db) {
            return None;
        }
        let named = self.ask(&replica_name(name).ok()?, &["last_commit"], SCRIPT_TIMEOUT).await;
        named.ok().filter(|commit| !commit.is_empty())
    }

    async fn take_step(&self, record: &Record, db: &Db, step: Step) -> Result<()> {
        match step {
            Step::Detach => self.store_state(record, StandbyState::Detached).await,
            Step::Join => {
                self.check_position(&record.name, &["position"]).await?;
                self.store_state(record, StandbyState::Joining).await
            }
            Step::Confirm => self.confirm_replica(record, db).await,
            Step::TakeOver(cause) => self.start_takeover(&SYSTEM, record, cause, false).await.map(drop),
            Step::Replace(servers) => {
                let replaced = self.cluster.transact(&SYSTEM, false, |txn| {
                    let on = |server: &Name, next: &Record| db_failover::with_replica(db, Some(server), next.changed);
                    let stored = stage_first(txn, record, |_, next| servers.iter().map(|server| on(server, next)).collect())?;
                    let message = stored.replica.map(|server| format!("a new replica starts on {server}"));
                    txn.event(db_ref(&record.name), EventReason::Changed, message.unwrap_or_default());
                    Ok(())
                });
                replaced.await.map(drop)
            }
        }
    }

    async fn store_state(&self, record: &Record, next: StandbyState) -> Result<()> {
        let stored = self.cluster.transact(&SYSTEM, false, |txn| {
            match next {
                StandbyState::Detached => {
                    txn.event(db_ref(&record.name), EventReason::ReplicationFailed, "its replica is not synchronous")
                }
                StandbyState::Synchronous => txn.event(db_ref(&record.name), EventReason::Changed, "its replica is synchronous"),
                StandbyState::Joining | StandbyState::TakingOver => {}
            }
            stage_state(txn, record, next)
        });
        stored.await.map(drop)
    }

    /// Records that the replica is synchronous, once it has all commits from before the primary began to wait.
    async fn confirm_replica(&self, record: &Record, db: &Db) -> Result<()> {
        let name = &record.name;
        self.check_position(name, &["position", &record.changed.0.to_string()]).await?;
        let left = self.settle(&db.server, record).await?.lease_left;
        // An extension may rest on the promise of a former replica, which this one does not know.
        sleep(left.duration().saturating_sub(LEASE.duration())).await;
        // Until the primary's agent knew of this replica, it may have renewed the lease by itself.
        self.leases.extend(name, db, LEASE);
        self.store_state(record, StandbyState::Synchronous).await
    }

    /// Moves the data that a synchronous replica has set aside to the trash. Each leader tries that until it succeeds.
    async fn retire_old_data(&self, name: &Name, watch: &mut Watch) {
        if watch.is_retired || watch.retire_failed.is_some_and(|at| timer() - at < RETIRE_INTERVAL) {
            return;
        }
        let state = self.cluster.state();
        let Some(db) = records::stored_db(&state, name) else { return };
        let Some(server) = db.replica.as_ref().filter(|_| db.standby().state == StandbyState::Synchronous) else { return };
        let order = RetireData { volume: database_volume(name), directory: programs::database::set_aside_directory(db) };
        match self.call_agent::<()>(server, "retire", &order).await {
            Ok(()) => watch.is_retired = true,
            Err(error) => {
                tracing::warn!(%error, %name, "the earlier data of a database's replica is not moved to the trash yet");
                watch.retire_failed = Some(timer());
            }
        }
    }

    /// Fails unless the replica reaches the position that the primary prints for these arguments.
    async fn check_position(&self, name: &Name, arguments: &[&str]) -> Result<()> {
        let position = self.ask(name, arguments, SCRIPT_TIMEOUT).await?;
        // The position becomes part of a statement in the replica.
        if position.is_empty() || !position.bytes().all(|byte| byte.is_ascii_hexdigit() || b"/,-".contains(&byte)) {
            return Err(Error::failed(format!("{name} has named no position in its log")));
        }
        self.ask(&replica_name(name)?, &["has_position", &position], SCRIPT_TIMEOUT).await.map(drop)
    }

    /// Has a server flush its assignment. Fails unless that is of this version of the instance's record.
    async fn settle(&self, server: &Name, record: &Record) -> Result<SettledLease> {
        let settled = self.lease_on(server, &record.name).await?;
        if settled.round != record.changed.0 {
            return Err(Error::conflict(format!("server {server} has not received the last change of {}", record.name)));
        }
        Ok(settled)
    }

    async fn lease_on(&self, server: &Name, name: &Name) -> Result<SettledLease> {
        self.call_agent(server, "settle", &database_volume(name)).await
    }

    async fn call_agent<T: DeserializeOwned>(&self, server: &Name, verb: &str, order: &(impl Serialize + Sync)) -> Result<T> {
        let (agent, url) = (self.agents.of(&self.cluster.state(), server)?, format!("{}:{verb}", path::VOLUMES));
        let late = |_| Error::unreachable(format!("server {server} does not answer"));
        let limit = failure_detection::timeout(PROBE_TIMEOUT, self.agents.delays.recent(server));
        timeout(limit.duration(), agent.post(&url, order)).await.map_err(late)?
    }

    /// Runs a subcommand of a container's script, and returns its output. Fails unless it succeeds in time.
    async fn ask(&self, container: &Name, arguments: &[&str], limit: Duration) -> Result<String> {
        let failure = || Error::failed(format!("{container} fails the check {}", arguments.first().copied().unwrap_or_default()));
        let asked = async {
            let (stream, mut output) = (self.open_script(container, arguments).await?, Vec::new());
            wire::framing::exec::run(stream, io::empty(), &mut output).await?.success_or(failure())?;
            Ok::<_, Error>(String::from_utf8_lossy(&output).trim().to_owned())
        };
        timeout(limit, asked).await.unwrap_or_else(|_| Err(failure()))
    }
}
