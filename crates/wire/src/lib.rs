//! How the parts of a cluster speak with each other: mTLS identity, join tokens, client and server plumbing over Unix
//! sockets and TCP, NDJSON watches, `exec` streams, and heartbeats.
//!
//! *Invariant:* nothing here knows what a request means. Every queue, wait and message has a named limit, and every error
//! is an [`api::Error`] that a person can read.

pub mod acme;
pub mod client;
pub mod database_ca;
pub mod dialogue;
pub mod exec;
pub mod frames;
pub mod heartbeat;
pub mod identity;
pub mod metrics;
pub mod seal;
pub mod server;
pub mod site;
pub mod token;
pub mod web;
pub mod webhook;

mod io;
mod tcp;
mod tls;

pub use identity::authority;
pub use io::Upgraded;
