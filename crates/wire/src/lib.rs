//! How the parts of a cluster speak with each other: mTLS identity, join tokens, client and server plumbing over Unix
//! sockets and TCP, NDJSON watches, `exec` streams, and heartbeats.
//!
//! *Invariant:* nothing here knows what a request means. Every queue, wait and message has a named limit, and every error
//! is an [`api::Error`] that a person can read.

pub mod certificates;
pub mod client;
mod connection;
pub mod encryption;
pub mod framing;
pub mod heartbeat;
pub mod identity;
pub mod join_token;
pub mod metrics;
pub mod server;
pub mod web_request;
pub mod webhook;

pub use connection::io::Upgraded;
pub use identity::authority;
