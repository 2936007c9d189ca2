//! Service discovery as values: who offers what, whether it is well, keys with values, sessions and locks.
//!
//! One [`State`] is true, the manager's. It decides each [`Command`] into [`Change`]s ([`State::decide`]) and applies them; endpoints apply
//! the same changes to replicas and answer from those. So whatever is asked, over HTTP or DNS, is a function of a value.
//!
//! *Invariant:* no clock, no randomness, no sockets: the time is told, and who asks for a session names it.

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
