//! The state machine of Consul-compatible service discovery: services, health checks, a key-value store, sessions and locks.
//!
//! The manager holds the authoritative [`State`]. It turns each [`Command`] into [`Change`]s ([`State::decide`]) and applies
//! them. Discovery endpoints apply the same changes to their replicas and answer from those, so every HTTP or DNS answer is a
//! pure function of a state.
//!
//! *Invariant:* no clock, no randomness and no sockets. The caller passes in the time, and chooses the id of each new session.

mod command;
mod decide;
mod dns_names;
mod entry;
pub mod filter;
mod state;

pub use command::{
    Answer, Command, Deregistration, IndexedAnswer, KeyCommand, KeyResult, Outcome, Registration, Report, TransactionError, Verb,
};
pub use decide::Decision;
pub use dns_names::{NameMatch, address_name, has_tag, lookup_name, reverse_lookup};
pub use entry::{
    Batch, Behavior, Change, Check, Entry, Labels, Node, Origin, Pair, Probe, Request, Service, Session, Stamp, Status,
    TaggedAddress, Tls, UserEvent, Weights,
};
pub use state::{Instance, Row, ServiceGroup, State, Table};
