//! The values every other crate speaks in: specs, plans, assignments, reports, names, quantities and errors.
//!
//! *Invariant:* nothing here reads a clock, opens a socket or holds a lock. Each field has exactly one writer: **specs**
//! are written by the API, **plans** by the planner, **assignments** are cut from both by the control plane, **reports**
//! are written by the agent they describe.

pub mod assignment;
pub mod backup;
pub mod cluster;
pub mod error;
pub mod image;
pub mod network;
pub mod path;
pub mod plan;
pub mod primitives;
pub mod report;
pub mod resource;
pub mod spec;
pub mod stream;
pub mod view;
pub mod volume;

pub use cluster::state::ClusterState;
pub use error::{Error, Kind, Reason, Result};
pub use primitives::name::{InstanceId, Name, Target};
pub use primitives::quantity::{Bytes, Cpu, Span, Timestamp};

/// Version of every stored and transmitted format in this crate. A store written by a newer version is refused.
pub const FORMAT_VERSION: u32 = 1;
