//! General utilities: clocks and randomness (which other crates may not access directly), supervised tasks, the reconcile loop,
//! backoff, an undo stack, signal names, path resolution confined to a directory, terminal output, and the interface through
//! which a simulation replaces the operating system.
//!
//! *Invariant:* this crate has no code about containers, servers or the API, and stays under 1,500 lines.

pub mod backoff;
pub mod build;
pub mod disk;
pub mod env;
pub mod reconcile;
pub mod rooted_dir;
pub mod signals;
pub mod simulation;
pub mod stdio;
pub mod supervise;
pub mod sync;
pub mod undo;
