//! The values every other crate speaks in: specs, plans, assignments, reports, names, quantities and errors.
//!
//! *Invariant:* nothing here reads a clock, opens a socket or holds a lock. Each field has exactly one writer: **specs**
//! are written by the API, **plans** by the planner, **assignments** are cut from both by the control plane, **reports**
//! are written by the agent they describe.

pub mod access;
pub mod app;
pub mod assignment;
pub mod backup;
pub mod build;
pub mod chain;
pub mod dataplane;
pub mod error;
pub mod event;
pub mod follow;
pub mod image;
pub mod install;
pub mod ipv6;
pub mod key;
pub mod keyring;
pub mod mesh;
pub mod name;
pub mod noun;
pub mod path;
pub mod plan;
pub mod quantity;
pub mod reach;
pub mod registry;
pub mod report;
pub mod segment;
pub mod server;
pub mod shared;
pub mod snapshot;
pub mod spec;
pub mod stream;
pub mod suggest;
pub mod system;
pub mod text;
pub mod transfer;
pub mod validate;
pub mod view;
pub mod volume;
pub mod wireguard;

pub use error::{Error, Kind, Reason, Result};
pub use name::{InstanceId, Name, Target};
pub use quantity::{Bytes, Cpu, Span, Timestamp};
pub use snapshot::ClusterState;

/// Version of every stored and transmitted format in this crate. A store written by a newer version is refused.
pub const FORMAT_VERSION: u32 = 1;
