//! Ships the transaction logs of continuous backups to their repositories.
//!
//! Shipments are no operations, so they continue during a backup's runs, proofs and restores. A shipment is saved before its
//! cursor is stored, and a new leader continues from that cursor.

use super::{BackupContext, Backups, session::Session};
use api::{
    ClusterState, Error, InstanceId, Name, Result, Span, Timestamp,
    backup::{
        Subject,
        log::{self, LogBatch, LogExport, LogStatus},
        session::{Order, Task},
    },
    cluster::event::EventReason,
    network::request_chain::control_command,
    object::ObjectRef,
    path,
    plan::Placement,
    primitives::name::database_volume,
    resource::{Backup, Kind, Spec},
    stream::ExecRequest,
};
use base::sync::IgnorePoison as _;
use cluster::clock;
use futures_util::{FutureExt as _, StreamExt as _, stream::FuturesUnordered};
use plan::backup::{
    contents,
    log::{Archive, after_shipment, unusable},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, Weak},
    time::Duration,
};
use tokio::time::{sleep, timeout, timeout_at};

/// The time between the starts of two shipments. With the time that one takes, it is what the loss of the cluster loses.
const INTERVAL: Duration = Duration::from_secs(30);
/// The pause after a shipment has failed, or the database was not ready.
const RETRY_DELAY: Duration = Duration::from_secs(10);
/// A failure is reported once the saved log is this far behind. A promotion or restart interrupts it for less.
const LAG_MAX: Span = Span::seconds(60);
/// The longest time for one shipment, which may have all the log of an outage.
const SHIPMENT_TIMEOUT: Duration = Duration::from_secs(3_600);
/// The longest time that other work waits for a shipment, or that a replica may take to answer.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);
/// A batch ends at this age.
const BATCH_AGE: Span = Span::seconds(3_600);
/// A batch ends at this size in bytes, because each shipment reads all of it again.
const BATCH_BYTES: u64 = 64 << 20;

/// A batch whose session has its shipments in the scratch directory.
struct OpenBatch {
    session: Session,
    /// The first shipment's number, and the time up to which the chain reached before it.
    start: Option<(u64, Timestamp)>,
    /// Whether the repository has the chain that the status describes.
    has_chain: bool,
    /// The replica that has been told to keep its log.
    replica: Option<InstanceId>,
    opened: Timestamp,
    bytes: u64,
}

/// The open batch of one backup. Its lock allows one shipment at a time.
type Slot = tokio::sync::Mutex<Option<OpenBatch>>;

/// The slots of the backups. A slot, and with it the session, ends with its last user.
#[derive(Default)]
pub struct Slots(Mutex<BTreeMap<Name, Weak<Slot>>>);

impl Slots {
    fn of(&self, backup: &Name) -> Arc<Slot> {
        let mut all = self.0.lock().ignore_poison();
        all.retain(|_, slot| slot.strong_count() > 0);
        let slot = all.get(backup).and_then(Weak::upgrade).unwrap_or_default();
        all.insert(backup.clone(), Arc::downgrade(&slot));
        slot
    }
}

impl Backups {
    /// Ships the logs of all continuous backups. It never returns.
    pub async fn ship_logs(&self) {
        self.cluster.wait_for_reports().await;
        let (mut running, mut names) = (FuturesUnordered::new(), BTreeSet::<Name>::new());
        loop {
            let added = self.cluster.wait_for(|cached| {
                let mut all = cached.state.records.of_kind(Kind::Backup).filter(|record| !names.contains(&record.name));
                all.find(|record| matches!(&record.spec, Spec::Backup(spec) if spec.ships_log())).map(|one| one.name.clone())
            });
            let name = tokio::select! {
                biased;
                Some(ended) = running.next() => ended,
                added = added => added,
            };
            if !names.remove(&name) {
                names.insert(name.clone());
                running.push(self.ship_while_continuous(name));
            }
        }
    }

    /// Returns the backup's name when it no longer ships its log.
    async fn ship_while_continuous(&self, name: Name) -> Name {
        let _slot = self.slots.of(&name);
        loop {
            let Some(job) = self.find(&self.cluster.state(), &name).ok().filter(|job| job.spec.ships_log()) else { return name };
            let (next, before) = (base::env::timer() + INTERVAL, job.ready_instances(&self.cluster.state()));
            let is_saved = Box::pin(job.ship_in_turn()).await;
            // A new primary has unsaved log already. A new replica can continue only a cursor from after its copy.
            let has_new = |state: &ClusterState| job.ready_instances(state).iter().any(|id| !before.contains(id));
            let joined = self.cluster.wait_for(|cached| has_new(&cached.state).then_some(()));
            let _ = timeout_at(if is_saved { next } else { base::env::timer() + RETRY_DELAY }, joined).await;
        }
    }
}

/// Returns a container's placement, if the container is ready.
fn ready_placement(state: &ClusterState, container: &Name) -> Option<Placement> {
    state.container_plans.get(container)?.placement.clone().filter(|at| state.is_ready(at))
}

/// Returns the placement of a database's replica, if it has one that is ready.
fn ready_replica(state: &ClusterState, db: &Name) -> Option<Placement> {
    contents::database(state, db)?.replica.as_ref()?;
    ready_placement(state, &Name::parse("container", &format!("{db}-replica")).ok()?)
}

impl BackupContext {
    /// Returns those of the database's primary and replica that are ready.
    fn ready_instances(&self, state: &ClusterState) -> Vec<InstanceId> {
        let Subject::Db(db) = &self.spec.subject else { return Vec::new() };
        ready_placement(state, db).into_iter().chain(ready_replica(state, db)).map(|at| at.id).collect()
    }

    /// Ships the log now, if the backup is continuous. The backup's status has the outcome.
    pub(super) async fn ship_log(&self) {
        if let Some(job) = self.reload().ok().filter(|job| job.spec.ships_log()) {
            let _ = timeout(WAIT_TIMEOUT, Box::pin(job.ship_in_turn())).await;
        }
    }

    /// Ships the log, and returns whether it is saved. A failure is recorded, except that of a database which is down: it has no
    /// commits to save, and an alert of its own.
    async fn ship_in_turn(&self) -> bool {
        let slot = self.backups.slots.of(&self.name);
        let mut slot = slot.lock().await;
        let (open, Subject::Db(db)) = (slot.take(), &self.spec.subject) else { return false };
        let Some(primary) = ready_placement(&self.cluster_state(), db) else { return false };
        let watchdog = async {
            sleep(LAG_MAX.duration()).await;
            let cause = "the repository is slow or being pruned, or the database's commits wait for its replica";
            self.record_log_failure(Error::failed(cause)).await;
            sleep(SHIPMENT_TIMEOUT).await;
            Err(Error::failed(format!("{} does not answer", self.spec.to)))
        };
        // A server that has lost power ends no connection, and the shipment would keep the new primary's from starting.
        let replaced = self.cluster().wait_for(|cached| {
            let present = cached.state.container_plans.get(db).and_then(|plan| plan.placement.as_ref());
            present.is_none_or(|at| at.id != primary.id).then_some(())
        });
        let shipped = tokio::select! {
            biased;
            shipped = self.unless_replaced(Box::pin(self.ship(db, &primary, open))) => shipped,
            () = replaced => return false,
            late = watchdog => late,
        };
        match shipped {
            Ok(open) => *slot = Some(open),
            Err(error) => self.record_log_failure(error).await,
        }
        slot.is_some()
    }

    async fn ship(&self, db: &Name, primary: &Placement, open: Option<OpenBatch>) -> Result<OpenBatch> {
        let is_usable = |open: &OpenBatch| {
            (&open.session.server, &open.session.job.spec) == (&primary.server, &self.spec)
                && open.bytes < BATCH_BYTES
                && clock::now().since(open.opened) < BATCH_AGE
        };
        let mut open = match open.filter(is_usable) {
            Some(open) => open,
            None => self.open_batch(primary).await?,
        };
        if let Some(at) = ready_replica(&self.cluster_state(), db).filter(|at| open.replica != Some(at.id)) {
            // If the replica keeps too little, its promotion starts a new chain.
            let kept = timeout(WAIT_TIMEOUT, self.run_script(&at, &["keep_log"])).await;
            open.replica = matches!(kept, Ok(Ok(_))).then_some(at.id);
        }
        let (before, nonce) = (self.status().log.unwrap_or_default(), hex::encode(base::env::random_bytes::<6>()));
        let cursor = before.cursor.as_deref().filter(|_| open.has_chain).unwrap_or_default();
        let printed = self.run_script(primary, &["export_log", &nonce, cursor]).await?;
        let export: LogExport = api::json::from_str(&printed).map_err(|_| Error::failed("the log's export has no result"))?;
        let after = after_shipment(&before, &export, clock::now());
        if !export.continues && open.start.take().is_some() {
            open.session.task::<()>(Task::Discard(vec![log::DIRECTORY.to_owned()])).await?;
        }
        let (volume, directory, item) = (database_volume(db), format!("log-export-{nonce}"), log::item(after.shipments));
        let storage = self.cluster_state().volumes.get(&volume).map(|record| record.storage.clone());
        open.session.order::<()>(Order::CopyLog { volume, storage, directory, item }).await?;
        let (first, from) =
            *open.start.get_or_insert((after.shipments, if export.continues { before.until } else { after.since }));
        let batch =
            LogBatch { series: self.series(), chain: after.since, first, last: after.shipments, from, until: after.until };
        self.save_batch(&mut open.session, &batch).await?;
        self.record_shipment(&before, &after).await?;
        Ok(OpenBatch { has_chain: true, bytes: open.bytes.saturating_add(export.size.0), ..open })
    }

    /// Has the database keep its log, opens a session on the primary's server, and removes superseded snapshots.
    async fn open_batch(&self, primary: &Placement) -> Result<OpenBatch> {
        self.run_script(primary, &["keep_log"]).await?;
        let mut session = Session::open(self, &primary.server).await?;
        if self.spec.to.starts_with(Backup::LOCAL_PREFIX) && self.status().server.as_ref() != Some(&primary.server) {
            session.quick_task::<()>(Task::Create).await?;
        }
        let (snapshots, damage, series) = (session.list().await?, self.damage(), self.series());
        let archive = Archive::new(&snapshots, &damage);
        let has_chain = self.status().log.is_some_and(|log| archive.continues(&series, &log));
        let superseded = archive.expired(&series, None);
        // restic needs the repository for itself. If it is busy or locked, the next batch or run removes them.
        if !superseded.is_empty()
            && let Some(_turn) = self.backups.repositories.lock(&self.spec.to).now_or_never()
            && let Err(error) = session.task::<()>(Task::Drop(superseded)).await
        {
            tracing::debug!(%error, "superseded snapshots of a log stay in the repository");
        }
        Ok(OpenBatch { session, start: None, has_chain, replica: None, opened: clock::now(), bytes: 0 })
    }

    async fn save_batch(&self, session: &mut Session, batch: &LogBatch) -> Result<()> {
        let _writing = self.backups.log_writers.lock(&self.spec.to).await;
        let damage = self.damage();
        if damage.repair_due.is_some() {
            return Err(Error::failed("the repository needs a repair").hint(format!("roost backup run {}", self.name)));
        }
        let (host, tags) = (session.server.to_string(), batch.tags());
        let task = Task::Save { host, tags, contents: Box::default(), state: None, damaged: damage.snapshots };
        session.task::<String>(task).await.map(drop)
    }

    /// Runs a subcommand of the control script in a container of the database, and returns its output.
    async fn run_script(&self, at: &Placement, arguments: &[&str]) -> Result<String> {
        let request =
            ExecRequest { container: None, stdin: true, ..ExecRequest::new(self.name.clone(), control_command(arguments)) };
        let agent = self.backups.agents.of(&self.cluster_state(), &at.server)?;
        let stream = agent.upgrade(&format!("{}/{}/exec", path::INSTANCES, at.id), &request).await?;
        let mut output = Vec::new();
        let ended = wire::framing::exec::run(stream, tokio::io::empty(), &mut output).await?;
        ended.success_or(Error::failed(format!("on {}: the database cannot export its log", at.server)))?;
        Ok(String::from_utf8_lossy(&output).into_owned())
    }

    async fn record_shipment(&self, before: &LogStatus, after: &LogStatus) -> Result<()> {
        let recorded = self.transact(|txn| {
            if !self.is_current(&txn.state()) {
                return Ok(());
            }
            if before.cursor.is_some() && before.since != after.since {
                let message = format!(
                    "warning: the log has a gap, so the times between {} and the next restore point cannot be restored",
                    before.until
                );
                txn.event(ObjectRef::new(Kind::Backup, &self.name), EventReason::BackupFailed, message);
            }
            self.stage_status(txn, |status| {
                status.log = Some(after.clone());
                let error = unusable(status);
                status.log = Some(LogStatus { error, ..after.clone() });
            })
        });
        recorded.await
    }

    /// Stores why the log is not saved, once it is [`LAG_MAX`] behind. The first failure in a row is also an event.
    async fn record_log_failure(&self, cause: Error) {
        let known = self.status().log.unwrap_or_default();
        let since = if known.cursor.is_some() { format!(" since {}", known.until) } else { String::new() };
        let error = Error { message: format!("the log has not been saved{since}: {}", cause.message), ..cause };
        if clock::now().since(known.until) < LAG_MAX || known.error.as_ref().is_some_and(|old| old.message == error.message) {
            return;
        }
        let recorded = self.transact(|txn| {
            if !self.is_current(&txn.state()) {
                return Ok(());
            }
            if known.error.is_none() {
                txn.event(ObjectRef::new(Kind::Backup, &self.name), EventReason::BackupFailed, error.message.clone());
            }
            self.stage_status(txn, |status| status.log.get_or_insert_default().error = Some(error.clone()))
        });
        if let Err(error) = recorded.await {
            tracing::warn!(%error, "cannot store why a database's log is not saved");
        }
    }
}
