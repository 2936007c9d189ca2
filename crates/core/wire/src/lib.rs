//! Communication between the parts of a cluster: mTLS identity, join tokens, HTTP clients and servers over Unix sockets and TCP,
//! NDJSON watches, `exec` streams and heartbeats. The crate also has the code for site certificates and for encrypting secrets.
//!
//! *Invariant:* nothing here interprets the content of a request. Every queue, wait and message has a named limit, and every
//! error is an [`model::Error`] that is fit to show to the user.

pub mod certificates;
pub mod client;
mod connection;
pub mod delivery;
pub mod digest;
pub mod encryption;
pub mod framing;
pub mod heartbeat;
pub mod identity;
pub mod join_token;
pub mod jwt;
pub mod metrics;
pub mod server;
pub mod transport;
pub mod web_request;
pub mod webhook;

pub use connection::io::Upgraded;
pub use identity::authority;
