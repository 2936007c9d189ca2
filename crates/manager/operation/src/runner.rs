//! Runs the stored operations, each in a task of its own.

use crate::{context::Context, follow::Operations, procedure::Procedure, record, stored};
use admit::Actor;
use api::{Error, Result, operation::OperationKind, view::ChangeSummary};
use base::{backoff::Backoff, supervise::Scope};
use cluster::{Transaction, operation_record::StoredOperation};
use futures_util::future::BoxFuture;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// The minimum and maximum backoff after the store has failed to record a step.
const RETRY: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(5));

/// A [`Procedure`] without its types.
trait Driver: Send + Sync {
    /// Runs or undoes the steps of an operation until it has ended.
    fn drive(self: Arc<Self>, operations: Operations, id: String) -> BoxFuture<'static, ()>;

    fn cancel(&self, txn: &mut Transaction, id: &str) -> Result<()>;
}

impl<P: Procedure> Driver for P {
    fn drive(self: Arc<Self>, operations: Operations, id: String) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut backoff = Backoff::new(RETRY.0, RETRY.1);
            let unfinished =
                || operations.cluster.cached().operations.get(&id).filter(|one| !one.view.state.is_finished()).cloned();
            while let Some(operation) = unfinished() {
                take_step(&*self, &operations, operation, &mut backoff).await;
                operations.set_progress(&id, None);
            }
        })
    }

    fn cancel(&self, txn: &mut Transaction, id: &str) -> Result<()> {
        record::cancel::<P>(txn, id)
    }
}

/// Runs or undoes an operation's current step, and records the outcome. Returns early if the operation is cancelled meanwhile.
async fn take_step<P: Procedure>(procedure: &P, operations: &Operations, operation: Arc<StoredOperation>, backoff: &mut Backoff) {
    let (cluster, step) = (&operations.cluster, record::current_step::<P>(&operation));
    let ctx = Context::<P::Data>::new(operations.clone(), operation);
    let work = async { if ctx.is_undoing() { procedure.undo(step?, &ctx).await } else { procedure.run(step?, &ctx).await } };
    let outcome = tokio::select! {
        biased;
        () = cluster.wait_for(|cached| cached.operations.get(ctx.id()).is_none_or(|now| !ctx.is_at(now)).then_some(())) => return,
        outcome = work => outcome,
    };
    loop {
        let recorded = cluster.transact(ctx.actor(), false, |txn| {
            ctx.current(&txn.cached()).map_or(Ok(()), |now| record::advance::<P>(txn, now, outcome.clone()))
        });
        let Err(error) = recorded.await else { return backoff.reset() };
        tracing::warn!(operation = ctx.id(), %error, "cannot record a step of an operation yet");
        tokio::time::sleep(backoff.next_delay()).await;
        // The step may have failed for the same reason as the store, so it gets another try.
        if outcome.is_err() {
            return;
        }
    }
}

/// The procedures of all kinds of operation. Cheap to clone.
#[derive(Clone)]
pub struct Runner {
    operations: Operations,
    drivers: Arc<BTreeMap<OperationKind, Arc<dyn Driver>>>,
}

impl Runner {
    /// Creates a runner that knows no procedure yet.
    pub fn new(operations: &Operations) -> Self {
        Self { operations: operations.clone(), drivers: Arc::default() }
    }

    /// Adds the procedure for one kind of operation.
    #[must_use]
    pub fn with<P: Procedure>(mut self, procedure: P) -> Self {
        Arc::make_mut(&mut self.drivers).insert(P::KIND, Arc::new(procedure));
        self
    }

    /// Returns the kinds of operation that have a procedure.
    pub fn kinds(&self) -> impl Iterator<Item = OperationKind> {
        self.drivers.keys().copied()
    }

    /// Cancels an operation of any kind. It is undone in the background.
    pub async fn cancel(&self, actor: &Actor, id: &str, dry_run: bool) -> Result<ChangeSummary> {
        let cancelled = self.operations.cluster.transact(actor, dry_run, |txn| {
            let view = stored::find(&txn.cached(), id)?.view;
            let unknown = || Error::conflict(format!("operation {id} is of a kind that this version does not know"));
            self.drivers.get(&view.kind).ok_or_else(unknown)?.cancel(txn, id)?;
            txn.note(match txn.has_writes() {
                true => format!("cancel operation {id}: {}", view.description),
                false => format!("operation {id} has already stopped: it is {}", view.state.as_str()),
            });
            Ok(())
        });
        cancelled.await
    }

    /// Starts a task for every operation that has not ended, now and whenever one is stored.
    pub fn start(&self, scope: &Scope) {
        let (runner, tasks) = (self.clone(), scope.clone());
        scope.component("operations", async move {
            let cluster = &runner.operations.cluster;
            // Before the servers have reported to a new manager, every container would appear stopped.
            cluster.wait_for_reports().await;
            let mut started = BTreeSet::new();
            loop {
                let all = cluster.cached().operations;
                started.retain(|id| all.contains_key(id));
                for (id, operation) in all.iter().filter(|(_, operation)| !operation.view.state.is_finished()) {
                    if let Some(driver) = runner.drivers.get(&operation.view.kind)
                        && started.insert(id.clone())
                    {
                        tasks.critical_job("operation", Arc::clone(driver).drive(runner.operations.clone(), id.clone()));
                    }
                }
                cluster.wait_for(|cached| (!cached.operations.ptr_eq(&all)).then_some(())).await;
            }
        });
    }
}
