//! Operations: the one way in which the manager runs long work.
//!
//! An operation is a stored list of steps. A subject defines a [`Procedure`] and calls [`start`] inside a transaction. The
//! [`Runner`] then runs the steps in order, and undoes them in reverse if one fails or the operation is cancelled. Clients follow
//! it through [`Operations`].
//!
//! *Invariant:* the next action depends only on the stored record, so any leader can finish or undo an operation.

mod context;
mod follow;
mod procedure;
mod record;
mod runner;
mod stored;
#[cfg(test)]
mod tests;

pub use context::Context;
pub use follow::Operations;
pub use procedure::Procedure;
pub use record::{Start, cancel, data_of, in_progress, reserve, start};
pub use runner::Runner;
