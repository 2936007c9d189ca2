//! The step of a promotion in which a synchronous replica takes over, after a failure or for a planned switch.

use super::{SCRIPT_TIMEOUT, SYSTEM, first_admitted, stage_first, stage_state};
use crate::{
    managed::databases::{
        Databases, db_ref, find_db,
        promotion::{CHECK_TIMEOUT, Data, Promoting, Step, replica_name},
    },
    state::records::{self, promotion::Promotion},
};
use admit::Actor;
use api::{
    ClusterState, Error, Name, Result,
    cluster::{event::EventReason, server::Liveness},
    operation::{OperationKind, OperationProgress},
    resource::{Db, Kind, Record, db::StandbyState},
    view::ChangeSummary,
};
use cluster::Transaction;
use operation::{Context, Start};
use plan::db_failover::{self, Cause};
use std::{sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// How long the primary stays stopped while the replica's server does not confirm the fence. It covers the longest
/// promise, and counts from the end of the manager's lease.
const FENCE_TIMEOUT: Duration = Duration::from_secs(25);
/// The time between two checks of the fence.
const FENCE_INTERVAL: Duration = Duration::from_millis(100);
/// How long a switch waits for the comparison that saves the former primary a fresh copy.
const COMPARE_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the record and the spec of an instance whose replica is taking over.
fn taking_over(state: &ClusterState, name: &Name) -> Result<(Arc<Record>, Db)> {
    let db = find_db(state, name)?;
    if db.standby().state != StandbyState::TakingOver || db.stopped {
        return Err(Error::conflict(format!("{name} was changed during the switch, so its primary stays on {}", db.server)));
    }
    Ok((records::find(state, Kind::Db, name)?, db.clone()))
}

/// Lets the primary run again. It has acknowledged nothing alone, so the replica is still synchronous.
fn stage_resumption(txn: &mut Transaction, name: &Name) -> Result<()> {
    let state = txn.state();
    let is_stopped =
        |record: &&Arc<Record>| records::db_spec(record).is_some_and(|db| db.standby().state == StandbyState::TakingOver);
    state
        .records
        .get(Kind::Db, name)
        .filter(is_stopped)
        .map_or(Ok(()), |record| stage_state(txn, record, StandbyState::Synchronous))
}

impl Databases {
    /// Starts to make an instance's synchronous replica its primary, and the primary its replica.
    pub async fn switch(&self, actor: &Actor, name: &Name, dry_run: bool) -> Result<ChangeSummary> {
        self.cluster.wait_for_reports().await;
        let state = self.cluster.state_with_liveness().await;
        db_failover::check_switch(&state, name, find_db(&state, name)?)?;
        self.start_takeover(actor, &*records::find(&state, Kind::Db, name)?, Cause::Request, dry_run).await
    }

    /// Stops the primary and starts the operation, unless the replica could not take over.
    pub(super) async fn start_takeover(
        &self,
        actor: &Actor,
        record: &Record,
        cause: Cause,
        dry_run: bool,
    ) -> Result<ChangeSummary> {
        let (name, state) = (&record.name, self.cluster.state());
        let db = find_db(&state, name)?;
        let to = db.replica.as_ref().ok_or_else(|| Error::conflict(format!("{name} has no replica")))?;
        first_admitted(&state, record, |state, next| db_failover::promoted(state, db, false, next.changed))?;
        // Whatever the cause, the primary is not stopped for a replica whose agent does not answer.
        if self.lease_on(to, name).await?.promised.0 > 0 && cause == Cause::LeaseEnded {
            return Err(Error::conflict(format!("the primary of {name} has its lease from {to}")));
        }
        let incomplete = |_| Error::conflict(format!("the replica of {name} has not caught up since it last started"));
        self.ask(&replica_name(name)?, &["is_complete"], SCRIPT_TIMEOUT).await.map_err(incomplete)?;
        let action = format!("switch {name} from {} to its replica on {to}", db.server);
        let started = self.cluster.transact(actor, dry_run, |txn| {
            db_failover::check_switch(&txn.state(), name, db)?;
            stage_state(txn, record, StandbyState::TakingOver)?;
            txn.note(action.as_str());
            txn.event(
                db_ref(name),
                EventReason::Changed,
                format!("its replica on {to} takes over, because {}", cause.describe()),
            );
            let (steps, data) = (vec![Step::TakeOver], Data::of_takeover(record, to));
            operation::start::<Promoting>(
                txn,
                Start { target: db_ref(name), description: action.clone(), steps, data, secret: None },
            )
            .map(drop)
        });
        started.await
    }

    /// Lets a primary run again whose switch has no operation, because its undo has failed.
    pub(super) async fn resume_if_abandoned(&self, record: &Record) -> Result<()> {
        let is_running = |cached: &cluster::CachedState| {
            operation::in_progress(cached, OperationKind::DbPromotion).any(|one| one.view.target.name == record.name.as_str())
        };
        if is_running(&self.cluster.cached()) {
            return Ok(());
        }
        let resumed = self
            .cluster
            .transact(&SYSTEM, false, |txn| if is_running(&txn.cached()) { Ok(()) } else { stage_resumption(txn, &record.name) });
        resumed.await.map(drop)
    }

    /// Fences the primary, and promotes the replica.
    pub(in crate::managed::databases) async fn take_over(&self, ctx: &Context<Data>) -> Result<()> {
        let Data { name, to, is_switched, .. } = ctx.data()?;
        if is_switched {
            return Ok(());
        }
        ctx.progress(OperationProgress::message("waiting until the primary has stopped"));
        let late = |_| Error::unreachable(format!("server {to} does not confirm the switch, so the primary of {name} stays"));
        let running = self.remaining_lease(&name, find_db(&self.cluster.state(), &name)?).unwrap_or_default();
        let has_stopped = timeout(running.duration() + FENCE_TIMEOUT, self.wait_for_fence(&name, &to)).await.map_err(late)??;
        self.ask(&replica_name(&name)?, &["take_over"], CHECK_TIMEOUT).await?;
        let is_level =
            has_stopped && timeout(COMPARE_TIMEOUT, self.compare_stopped(&name)).await.is_ok_and(|level| level.is_ok());
        let switched = ctx.transact(|txn, data| {
            let before = txn.state();
            let (record, db) = taking_over(&before, &name)?;
            stage_first(txn, &record, |state, next| db_failover::promoted(state, &db, is_level, next.changed))?;
            data.compared =
                Promotion::detect(&before, &*records::find(&txn.state(), Kind::Db, &name)?).map(Promotion::without_loss);
            data.is_switched = true;
            txn.event(db_ref(&name), EventReason::FailedOver, format!("its primary moved from {} to {to}", db.server));
            Ok(())
        });
        switched.await
    }

    /// Undoes [`Self::take_over`], unless the replica has been promoted.
    pub(in crate::managed::databases) async fn resume_primary(&self, ctx: &Context<Data>) -> Result<()> {
        ctx.transact(|txn, data| if data.is_switched { Ok(()) } else { stage_resumption(txn, &data.name) }).await
    }

    /// Waits until the primary cannot run any more. Returns whether its agent has confirmed that it stopped.
    async fn wait_for_fence(&self, name: &Name, to: &Name) -> Result<bool> {
        loop {
            let state = self.cluster.state();
            let (record, db) = taking_over(&state, name)?;
            if let Ok(replica) = self.settle(to, &record).await {
                if self.remaining_lease(name, &db).is_none() && replica.promised.0 == 0 {
                    return Ok(false);
                }
                let is_alive = state.liveness(&db.server) == Liveness::Alive;
                if is_alive && self.settle(&db.server, &record).await.is_ok_and(|primary| !primary.has_writer) {
                    return Ok(true);
                }
            }
            sleep(FENCE_INTERVAL).await;
        }
    }

    /// Fails unless the primary has stopped cleanly, and the replica has all of its transactions.
    async fn compare_stopped(&self, name: &Name) -> Result<()> {
        let state = self.cluster.state();
        let (record, db) = taking_over(&state, name)?;
        let next = first_admitted(&state, &record, |state, next| db_failover::promoted(state, &db, true, next.changed))?;
        let promotion = Promotion::detect(&state, &next).filter(|promotion| !promotion.is_lost);
        self.check_level(name, &promotion.ok_or_else(|| Error::unreachable(format!("{} cannot be asked", db.server)))?).await
    }
}
