//! Saves directory trees to a restic repository and restores them, with restic as a child process.
//!
//! Everything here blocks, and may hang on a dead mount. The agent therefore runs this code in a [`worker`] process, which it can
//! kill.
//!
//! *Invariant:* restic reads and writes only a private scratch directory. Regardless of restic's exit code, restored data leaves
//! that directory only after it matches the manifest that was recorded when the data was saved. A manifest covers a whole volume,
//! so single files are verified by restic instead, against the hashes in the repository.

mod copies;
mod local_fs;
mod merge_files;
mod program;
mod repository;
mod restic;
mod scratch;
mod stats;
pub mod worker;

pub use repository::Repository;
pub use scratch::{Index, Scratch};

/// A callback that receives progress messages.
pub type Progress<'a> = &'a dyn Fn(String);

/// Returns a function that wraps a cause in an error of the form "cannot {what}: {cause}".
pub fn error_context<E: std::fmt::Display>(what: impl std::fmt::Display) -> impl Fn(E) -> model::Error {
    move |cause| model::Error::failed(model::error::sanitise_message(format!("cannot {what}: {cause}")))
}
