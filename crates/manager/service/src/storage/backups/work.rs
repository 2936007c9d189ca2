//! What all kinds of backup operation share: their stored data, their turn on the repository, and how they record outcomes.

use super::{BackupContext, Backups, Completion};
use api::{
    ClusterState, Error, Name, Result, Timestamp,
    backup::{Outcome, Point, Status},
    cluster::event::EventReason,
    object::ObjectRef,
    operation::{OperationKind, OperationProgress, OperationResult},
    resource::Kind,
};
use cluster::{CachedState, Transaction, operation_record::StoredOperation};
use operation::Context;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
    time::Duration,
};
use tokio::{sync::OwnedMutexGuard, time::Instant};

/// The delay after an outcome could not be stored. The work is still due, and would otherwise be repeated at once.
const STORE_FAILURE_DELAY: Duration = Duration::from_secs(30);

/// Returns the operation that a backup is busy with.
pub fn operation_of<'a>(cached: &'a CachedState, backup: &str) -> Option<&'a Arc<StoredOperation>> {
    OperationKind::OF_BACKUPS
        .into_iter()
        .flat_map(|kind| operation::in_progress(cached, kind))
        .find(|one| one.view.target.name == backup)
}

/// A part of an operation that has its own outcome in the backup's status. The order is that of the parts of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    Run,
    Proof,
    Prune,
    Restore,
    Repair,
}

impl Phase {
    const fn outcome_in(self, status: &mut Status) -> &mut Option<Outcome> {
        match self {
            Self::Run => &mut status.run,
            Self::Proof => &mut status.proof,
            Self::Prune => &mut status.expiry,
            Self::Restore => &mut status.restore,
            Self::Repair => &mut status.repair,
        }
    }

    pub fn cancelled(self) -> Error {
        Error::failed(format!("the {self} was cancelled"))
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Run => "run",
            Self::Proof => "proof",
            Self::Prune => "prune",
            Self::Restore => "restore",
            Self::Repair => "repair",
        })
    }
}

/// The stored data of a backup operation.
#[derive(Serialize, Deserialize)]
pub struct Work {
    pub backup: Name,
    /// See [`Status::of`].
    identity: String,
    /// When the current phase started.
    since: Timestamp,
    pub outcomes: BTreeMap<Phase, Outcome>,
    /// Whether a run has put a restore point, complete or not, into the repository.
    pub has_written: bool,
    pub restored: Restored,
    #[serde(default)]
    pub maintenance: MaintenancePlan,
}

/// What a maintenance operation does. It is decided at the request, so that a dry run names what is then removed.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MaintenancePlan {
    /// The restore points to remove.
    pub points: Vec<Point>,
    /// The ids of their snapshots, and of those that interrupted runs have left.
    pub snapshots: Vec<String>,
    /// Whether a repair first removes all locks.
    pub unlock: bool,
}

/// What a restore has changed so far.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Restored {
    /// The volume whose installation has started and is not known to have ended.
    pub installing: Option<VolumeOnServer>,
    pub installed: BTreeSet<VolumeOnServer>,
    /// The configs and secrets that were written, as `kind/name`.
    pub records: BTreeSet<String>,
    /// The creation time of the restored container or job, once it is stored.
    pub created: Option<Timestamp>,
    /// Whether the container with its files, the job, or the requested files are in place.
    pub is_complete: bool,
    /// Whether the backup's whole subject has been restored in place.
    pub is_settled: bool,
    pub warnings: Vec<String>,
}

impl Restored {
    /// Whether the restore has written, or started to write, this volume.
    pub fn is_own(&self, volume: &VolumeOnServer) -> bool {
        self.installing.as_ref() == Some(volume) || self.installed.contains(volume)
    }
}

/// A volume on one server. Several servers may have a volume of one name.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct VolumeOnServer {
    volume: String,
    server: Name,
}

impl VolumeOnServer {
    pub fn new(volume: &str, server: &Name) -> Self {
        Self { volume: volume.to_owned(), server: server.clone() }
    }
}

impl fmt::Display for VolumeOnServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "volume/{} on {}", self.volume, self.server)
    }
}

impl Work {
    pub fn new(job: &BackupContext, now: Timestamp, maintenance: MaintenancePlan) -> Self {
        let (backup, identity) = (job.name.clone(), job.identity.clone());
        Self {
            backup,
            identity,
            since: now,
            outcomes: BTreeMap::new(),
            has_written: false,
            restored: Restored::default(),
            maintenance,
        }
    }

    /// Fails with the error of the first phase that has failed.
    pub fn first_failure(&self) -> Result<()> {
        self.outcomes.values().find_map(|outcome| outcome.error.clone()).map_or(Ok(()), Err)
    }

    /// Returns the operation's result. Its value is the list of the outcomes that the operation put into the backup's status.
    pub fn result(&self) -> OperationResult {
        let (outcomes, mut seen) = (self.outcomes.values().collect::<Vec<_>>(), BTreeSet::new());
        let warnings = outcomes.iter().flat_map(|outcome| &outcome.warnings).filter(|warning| seen.insert(*warning));
        OperationResult {
            summary: outcomes.iter().filter_map(|outcome| outcome.summary.clone()).collect(),
            warnings: warnings.cloned().collect(),
            value: api::json::to_value(&outcomes).ok(),
        }
    }
}

/// The exclusive use of a repository for one phase.
pub struct Turn {
    phase: Phase,
    /// When the backup's timeout for the phase expires.
    deadline: Instant,
    _lock: OwnedMutexGuard<()>,
}

fn replaced() -> Error {
    Error::failed("the backup was deleted or changed")
}

impl BackupContext {
    /// Waits for the backup's turn on its repository.
    pub(super) async fn take_turn(&self, phase: Phase) -> Result<Turn> {
        let lock = self.unless_replaced(async { Ok(self.backups.repositories.lock(&self.spec.to).await) }).await?;
        self.set_activity(format!("starting the {phase}"));
        Ok(Turn { phase, deadline: base::env::timer() + self.spec.timeout.duration(), _lock: lock })
    }

    /// Runs `work` until the turn's timeout expires.
    pub(super) async fn within<T>(&self, turn: &Turn, work: impl Future<Output = Result<T>>) -> Result<T> {
        let late = || Error::failed(format!("the {} did not end within {}: raise --timeout", turn.phase, self.spec.timeout));
        self.unless_replaced(async { tokio::time::timeout_at(turn.deadline, work).await.map_err(|_| late())? }).await
    }

    /// Runs `work` until the backup is deleted, or saves another object, or uses another repository.
    pub(super) async fn unless_replaced<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        tokio::select! {
            biased;
            () = self.cluster().wait_for(|cached| (!self.is_current(&cached.state)).then_some(())) => Err(replaced()),
            result = work => result,
        }
    }

    pub(super) fn is_current(&self, state: &ClusterState) -> bool {
        self.backups.find(state, &self.name).is_ok_and(|now| now.identity == self.identity)
    }
}

impl Backups {
    /// Returns the backup of an operation, for one of its steps.
    pub(super) fn backup_of(&self, ctx: &Context<Work>) -> Result<BackupContext> {
        let job = self.find_unchanged(&self.cluster.state(), &ctx.data()?).ok_or_else(replaced)?;
        Ok(BackupContext { operation: Some(ctx.clone()), ..job })
    }

    fn find_unchanged(&self, state: &ClusterState, work: &Work) -> Option<BackupContext> {
        self.find(state, &work.backup).ok().filter(|job| job.identity == work.identity)
    }

    /// Commits the outcome of a phase to the operation, the backup's status and the event log, unless the phase has one already.
    /// An empty summary means that there was nothing to do.
    pub(super) async fn record_outcome(&self, ctx: &Context<Work>, phase: Phase, result: Result<Completion>) -> Result<()> {
        let error = result.as_ref().err().cloned();
        let Completion { summary, warnings } = result.unwrap_or_default();
        let summary = Some(summary).filter(|summary| !summary.is_empty());
        let untimed = Outcome { summary, error, warnings, ..Outcome::default() };
        let stored = ctx.transact(|txn, work| {
            if work.outcomes.contains_key(&phase) {
                return Ok(());
            }
            let outcome = Outcome { at: work.since, took: txn.now().since(work.since), ..untimed.clone() };
            stage_events(txn, &work.backup, phase, &outcome);
            if let Some(job) = self.find_unchanged(&txn.state(), work) {
                job.stage_status(txn, |status| *phase.outcome_in(status) = Some(outcome.clone()))?;
            }
            work.since = txn.now();
            work.outcomes.insert(phase, outcome);
            Ok(())
        });
        let Err(error) = stored.await else { return Ok(()) };
        ctx.progress(OperationProgress::message(format!("cannot store the outcome: {error}")));
        tokio::time::sleep(STORE_FAILURE_DELAY).await;
        Err(error)
    }
}

fn stage_events(txn: &mut Transaction, backup: &Name, phase: Phase, outcome: &Outcome) {
    let reason = match (&outcome.error, phase) {
        (Some(_), _) => EventReason::BackupFailed,
        (None, Phase::Restore) => EventReason::Restored,
        (None, _) => EventReason::BackupSucceeded,
    };
    // The details of a failed proof are its container's last lines, which not every reader of events may see.
    let details = |error: &api::Error| if phase == Phase::Proof { Vec::new() } else { error.details.clone() };
    let failure =
        outcome.error.as_ref().map(|error| [vec![format!("{phase} failed: {error}")], details(error)].concat().join("; "));
    // A proof (test restore) would only repeat the warnings of the backup run that it checks.
    let warned = outcome.warnings.iter().filter(|_| phase != Phase::Proof).map(|warning| format!("warning: {warning}"));
    for message in failure.or(outcome.summary.clone()).into_iter().chain(warned) {
        txn.event(ObjectRef::new(Kind::Backup, backup), reason, message);
    }
}
