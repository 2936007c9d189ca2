//! This server's part in a replicated store: its files, its etcd, and the changes of its role.
//!
//! *Invariant:* `config.json` alone says which store is in use. Every change writes the new files, replaces `config.json`, and
//! then clears the old files away, so a crash leaves either the old role or the new one.

pub mod comparison;
pub mod convert;
pub mod files;
pub mod history;
pub mod host;
pub mod log;
mod preflight;
pub mod program;
pub mod redirect;
pub mod reserve;
pub mod salvage;
pub mod scratch;

#[cfg(test)]
mod tests;
