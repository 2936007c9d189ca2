//! The streaming protocols of Kubernetes clients: SPDY/3.1, and channels over WebSocket.
//!
//! *Invariant:* a client cannot make a session use unbounded memory. A session is one future and spawns no task, so dropping it
//! closes everything that it has opened.

pub mod command;
mod connection;
pub mod forward;
pub mod handshake;
pub mod spdy;

pub use connection::Connection;

#[cfg(test)]
mod tests;
