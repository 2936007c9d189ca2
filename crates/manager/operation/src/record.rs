//! The transitions of an operation's record. Each is staged in a transaction.
//!
//! ```text
//! Running → Succeeded
//!    ├──────────────→ Failed        (after the point of no return)
//!    └→ Undoing ─→ Failed or Cancelled
//! ```

use crate::{
    procedure::Procedure,
    stored::{find, from_value, to_value},
};
use api::{
    Error, Result,
    object::ObjectRef,
    operation::{OperationKind, OperationState, OperationStep, OperationView, StepState},
};
use cluster::{CachedState, Transaction, operation_record::StoredOperation};
use serde_json::Value;
use std::sync::Arc;

/// The maximum number of operations in progress. Each has a task and a record in every cached state.
const MAX_IN_PROGRESS: usize = 1_000;
/// The number of finished operations that are retained.
const MAX_FINISHED: usize = 200;

/// A new operation.
pub struct Start<P: Procedure> {
    /// The object that the operation works on.
    pub target: ObjectRef,
    /// A one-line description, such as `move c1 to s2`.
    pub description: String,
    /// The steps, in order. There must be at least one.
    pub steps: Vec<P::Step>,
    pub data: P::Data,
    /// Input that was encrypted with [`crate::Operations::seal`]. [`crate::Context::secret`] decrypts it.
    pub secret: Option<Arc<str>>,
}

/// Stages a new operation for the transaction's actor, and returns its id. It starts to run when the transaction is committed.
pub fn start<P: Procedure>(txn: &mut Transaction, new: Start<P>) -> Result<String> {
    let cached = txn.cached();
    if cached.operations.values().filter(|one| !one.view.state.is_finished()).count() >= MAX_IN_PROGRESS {
        return Err(Error::conflict(format!("{MAX_IN_PROGRESS} operations are in progress, which is the limit"))
            .hint("see: roost operation list"));
    }
    let pending = |step: &P::Step| Ok(OperationStep { name: from_value(&to_value(step)?)?, state: StepState::Pending });
    let mut steps = new.steps.iter().map(pending).collect::<Result<Vec<_>>>()?;
    steps.first_mut().ok_or_else(|| Error::failed("an operation needs a step"))?.state = StepState::Running;
    let id = hex::encode(base::env::random_bytes::<6>());
    let view = OperationView {
        id: id.clone(),
        kind: P::KIND,
        target: cached.state.metadata_of(&new.target).map_or(new.target, |metadata| metadata.reference()),
        description: new.description,
        actor: txn.actor().to_string(),
        state: OperationState::Running,
        steps,
        progress: None,
        result: None,
        error: None,
        started: txn.now(),
        finished: None,
        metadata: None,
    };
    let (actor, epoch, data) = (txn.actor().clone(), txn.epoch(), to_value(&new.data)?);
    let request = txn.request().map(|request| request.record());
    txn.put(&StoredOperation {
        view,
        request,
        actor,
        cursor: 0,
        epoch,
        cancelled: false,
        data,
        secret: new.secret,
        reserved: None,
    })?;
    txn.set_operation(&id);
    Ok(id)
}

/// Stages what an operation holds of a project's quota until it ends.
pub fn reserve(txn: &mut Transaction, id: &str, reservation: api::project::Reservation) -> Result<()> {
    txn.put(&StoredOperation { reserved: Some(reservation), ..find(&txn.cached(), id)? })
}

/// Stages the cancellation of an operation, which is then undone. Does nothing if it is already being undone or has failed.
pub fn cancel<P: Procedure>(txn: &mut Transaction, id: &str) -> Result<()> {
    let mut operation = find(&txn.cached(), id)?;
    let description = operation.view.description.clone();
    txn.set_operation(id);
    match operation.view.state {
        OperationState::Succeeded => return Err(Error::conflict(format!("operation {id} has succeeded: {description}"))),
        OperationState::Running if is_irreversible::<P>(&operation) => {
            return Err(Error::conflict(format!("it is too late to cancel operation {id}: {description}"))
                .hint(format!("see: roost operation wait {id}")));
        }
        OperationState::Running => {}
        OperationState::Undoing | OperationState::Failed | OperationState::Cancelled => return Ok(()),
    }
    P::on_cancel(txn, current_step::<P>(&operation)?, &data_of::<P>(&operation)?)?;
    (operation.view.state, operation.cancelled, operation.epoch) = (OperationState::Undoing, true, txn.epoch());
    operation.view.error = Some(Error::conflict(format!("the operation was cancelled by {}", txn.actor())));
    txn.put(&operation)
}

/// Returns the operations of one kind that have not ended.
pub fn in_progress(cached: &CachedState, kind: OperationKind) -> impl Iterator<Item = &Arc<StoredOperation>> {
    cached.operations.values().filter(move |one| one.view.kind == kind && !one.view.state.is_finished())
}

/// Decodes the data of an operation that has not ended.
pub fn data_of<P: Procedure>(operation: &StoredOperation) -> Result<P::Data> {
    from_value(&operation.data)
}

pub(crate) fn current_step<P: Procedure>(operation: &StoredOperation) -> Result<P::Step> {
    let step = operation.view.steps.get(operation.cursor).ok_or_else(|| Error::failed("the operation has no such step"))?;
    from_value(&Value::from(step.name.as_str()))
}

fn is_irreversible<P: Procedure>(operation: &StoredOperation) -> bool {
    let mut started = operation.view.steps.iter().take(operation.cursor + 1);
    started.any(|step| from_value(&Value::from(step.name.as_str())).is_ok_and(P::is_irreversible))
}

/// Stages what follows from the outcome of running or undoing the current step.
pub(crate) fn advance<P: Procedure>(txn: &mut Transaction, mut operation: StoredOperation, outcome: Result<()>) -> Result<()> {
    let (cursor, is_final) = (operation.cursor, is_irreversible::<P>(&operation));
    let view = &mut operation.view;
    let is_last = cursor + 1 >= view.steps.len();
    let Some(step) = view.steps.get_mut(cursor) else { return finish::<P>(txn, operation) };
    match (view.state, outcome) {
        (OperationState::Running, Ok(())) => {
            step.state = StepState::Done;
            if is_last {
                return finish::<P>(txn, operation);
            }
            view.steps[cursor + 1].state = StepState::Running;
            operation.cursor += 1;
        }
        (OperationState::Running, Err(error)) => {
            (step.state, view.state, view.error) = (StepState::Failed, OperationState::Undoing, Some(error));
            if is_final {
                return finish::<P>(txn, operation);
            }
        }
        (_, undone) => {
            if let Some((problem, error)) = undone.as_ref().err().zip(view.error.as_mut()) {
                error.details.push(format!("step {} could not be undone: {problem}", step.name));
                error.reason = Some(api::Reason::NotUndone);
            }
            step.state = match (step.state, undone) {
                (StepState::Done | StepState::Running, Ok(())) => StepState::Undone,
                (StepState::Done, Err(_)) => StepState::Done,
                _ => StepState::Failed,
            };
            let Some(previous) = cursor.checked_sub(1) else { return finish::<P>(txn, operation) };
            operation.cursor = previous;
        }
    }
    operation.epoch = txn.epoch();
    txn.put(&operation)
}

/// Ends an operation, drops its private data, and deletes the oldest finished operations.
fn finish<P: Procedure>(txn: &mut Transaction, mut operation: StoredOperation) -> Result<()> {
    operation.view.state = match (&operation.view.error, operation.cancelled) {
        (None, _) => OperationState::Succeeded,
        (Some(_), true) => OperationState::Cancelled,
        (Some(_), false) => OperationState::Failed,
    };
    operation.view.result = data_of::<P>(&operation).ok().map(|data| P::result(&data));
    (operation.view.finished, operation.data, operation.secret) = (Some(txn.now()), Value::Null, None);
    let mut older: Vec<_> = txn.cached().operations.values().filter(|one| one.view.state.is_finished()).cloned().collect();
    // Scheduled snapshots are dropped first, so that a frequent schedule does not displace what users have requested.
    older.sort_by_key(|one| {
        (one.view.kind == OperationKind::Snapshot && one.request.is_none(), std::cmp::Reverse(one.view.finished))
    });
    older.iter().skip(MAX_FINISHED - 1).try_for_each(|old| txn.remove(old))?;
    txn.put(&operation)
}
