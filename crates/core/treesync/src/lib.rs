//! Incremental copies of directory trees over a byte stream. This crate is independent of containers, volumes and networks.
//!
//! A session starts with the [`Receiver`] listing the files that it has (its inventory), so an interrupted copy resumes without
//! any saved state. The [`Sender`] then sends any number of rounds. Each round carries the blocks and entries that changed since
//! the previous one.
//!
//! *Invariant:* after a round during which the source did not change, the copy equals the source and is on disk, whatever
//! happened during earlier rounds. Neither side follows a symbolic link inside a tree.

mod blocks;
#[cfg(test)]
mod change_tests;
mod entry;
pub mod frame;
mod index;
mod inventory;
mod local;
mod manifest;
mod mirror;
mod receive;
mod send;
mod sink;
mod snapshot;
pub mod stream;
#[cfg(test)]
mod tests;

pub use local::LocalCopy;
pub use manifest::Manifest;
pub use mirror::Mirror;
pub use receive::Receiver;
pub use send::Sender;

/// The directories or files that a session copies, keyed by labels that both sides agree on. A path need not exist.
pub type Trees = std::collections::BTreeMap<String, std::path::PathBuf>;
