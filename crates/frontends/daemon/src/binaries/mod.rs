//! The binaries that upgrades of the cluster have brought to this server.
//!
//! *Invariant:* the installed binary is never written. It belongs to the package manager, the operator or a sandbox's host.

pub mod host;
pub mod launch;
pub mod selection;
#[cfg(test)]
mod tests;
