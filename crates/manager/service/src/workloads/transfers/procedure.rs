//! The operation that runs a transfer. Each step lasts while the transfer's record is in one of the step's states.

use super::{
    Transfers, steps, stored_view,
    task::{Data, Task},
};
use api::{
    Error, Result,
    cluster::transfer::{Transfer, TransferState as State, TransferView},
    operation::{OperationKind, OperationResult},
};
use cluster::Transaction;
use operation::{Context, Procedure, Start};
use serde::{Deserialize, Serialize};

/// The steps of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Copies the image and the files, and stops the source of a move for the last round.
    Copy,
    /// Waits until the container runs on the target.
    Start,
    /// Removes the source of a move.
    Clean,
}

impl Procedure for Transfers {
    const KIND: OperationKind = OperationKind::Transfer;
    type Step = Step;
    type Data = Data;

    async fn run(&self, step: Step, ctx: &Context<Data>) -> Result<()> {
        let task = Task::new(self, ctx)?;
        let states: &[State] = match step {
            Step::Copy => &[State::Copying, State::Stopping],
            Step::Start => &[State::Starting],
            Step::Clean => &[State::Cleaning, State::Done],
        };
        task.run_while(|state| states.contains(&state)).await;
        task.stored_transfer().and_then(|transfer| transfer.view.error.clone()).map_or(Ok(()), Err)
    }

    /// A failure or a cancellation has aborted the record before the operation is undone, so this only carries out the rest.
    async fn undo(&self, step: Step, ctx: &Context<Data>) -> Result<()> {
        let task = Task::new(self, ctx)?;
        task.run_while(|state| step == Step::Copy || state == State::Undoing).await;
        let Some(kept) = ctx.data()?.ended.filter(|ended| ended.error.is_none()) else { return Ok(()) };
        let detail = format!("server {} has left the cluster, so {} stays on {}", kept.from, kept.name, kept.to);
        ctx.amend_error(|error| error.details = vec![detail.clone()]).await
    }

    fn is_irreversible(step: Step) -> bool {
        step == Step::Clean
    }

    fn on_cancel(txn: &mut Transaction, _step: Step, data: &Data) -> Result<()> {
        let view = stored_view(&txn.cached(), &data.id.to_string())?;
        if view.error.is_some() {
            return Ok(());
        }
        let transfer = steps::cancellable(&txn.state(), &view)?;
        steps::abort(txn, transfer, Error::conflict("the transfer was cancelled"))
    }

    fn result(data: &Data) -> OperationResult {
        let line = |view: &TransferView| format!("{}: {}", view.container, steps::describe_end(view).1);
        OperationResult {
            summary: data.ended.iter().map(line).collect(),
            warnings: data.warnings.clone(),
            value: data.ended.as_ref().and_then(|view| api::json::to_value(view).ok()),
        }
    }
}

/// Stages the operation for a transfer, and returns its id.
pub fn stage_operation(txn: &mut Transaction, transfer: &Transfer) -> Result<String> {
    let mut lines = admit::transfer::summary(transfer).into_iter();
    let start = Start::<Transfers> {
        target: steps::container(&transfer.view.container),
        description: lines.next().unwrap_or_default(),
        steps: vec![Step::Copy, Step::Start, Step::Clean],
        data: Data { id: transfer.view.id, warnings: lines.collect(), ended: None },
        secret: None,
    };
    operation::start(txn, start)
}

/// Returns the id of a transfer's operation, and stages one if the transfer has none. Returns `None` if the transfer has ended.
pub fn ensure_operation(txn: &mut Transaction, id: &str) -> Result<Option<String>> {
    let Some(mut transfer) = txn.state().transfers.get(id).map(|stored| Transfer::clone(stored)) else { return Ok(None) };
    if transfer.view.operation.is_none() {
        transfer.view.operation = Some(stage_operation(txn, &transfer)?);
        txn.put(&transfer)?;
    }
    Ok(transfer.view.operation)
}
