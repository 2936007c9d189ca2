//! The trait that defines one kind of operation.

use crate::context::Context;
use api::{
    Result,
    operation::{OperationKind, OperationResult},
};
use cluster::Transaction;
use serde::{Serialize, de::DeserializeOwned};

/// The steps of one kind of operation, and how each is undone.
///
/// A manager may die at any point, and the next one runs the current step again. [`Self::run`] and [`Self::undo`] must therefore be
/// idempotent. Their futures may be dropped at any `await`, because cancellation does the same.
pub trait Procedure: Send + Sync + 'static {
    const KIND: OperationKind;

    /// The names of the steps: an enum without fields that serialises to strings. The names are stored, so they must not change.
    type Step: Copy + Serialize + DeserializeOwned + Send + Sync;

    /// The operation's input, and what its steps record for later ones. It is stored, so new fields need defaults.
    type Data: Serialize + DeserializeOwned + Send + Sync;

    /// Runs a step. An error fails the operation, so a step retries by itself whatever is worth retrying.
    fn run(&self, step: Self::Step, ctx: &Context<Self::Data>) -> impl Future<Output = Result<()>> + Send;

    /// Undoes a step, which may have run completely, partly or not at all. An error is added to the details of the operation's
    /// error, and the earlier steps are still undone.
    fn undo(&self, _step: Self::Step, _ctx: &Context<Self::Data>) -> impl Future<Output = Result<()>> + Send {
        async { Ok(()) }
    }

    /// Whether a step is past the point of no return. Once it has started, the operation cannot be cancelled, and a failure undoes
    /// nothing.
    fn is_irreversible(_step: Self::Step) -> bool {
        false
    }

    /// Runs in the transaction that cancels an operation during `step`. It can refuse, or stage writes of its own.
    fn on_cancel(_txn: &mut Transaction, _step: Self::Step, _data: &Self::Data) -> Result<()> {
        Ok(())
    }

    /// Returns what the operation reports when it ends, whether or not it succeeded. It must contain no secrets.
    fn result(data: &Self::Data) -> OperationResult;
}
