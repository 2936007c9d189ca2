//! The types that servers act on: specs, plans, assignments, reports, names, quantities and errors. The agent and the drivers
//! import only this crate. `api` re-exports it and adds the types that only the manager and its clients need, so a change to those
//! does not rebuild the agent.
//!
//! *Invariant:* nothing here reads a clock, opens a socket or holds a lock. Each field has exactly one writer. The API writes
//! **specs**, and the planner writes **plans**. The control plane derives **assignments** from both, and each agent writes its
//! own **reports**.

pub mod assignment;
pub mod backup;
pub mod cluster;
pub mod collections;
pub mod docker;
pub mod error;
pub mod failure_detection;
pub mod gpu_demand;
pub mod identity;
pub mod image;
pub mod json;
pub mod legacy_messages;
pub mod network;
pub mod object;
mod patch;
pub mod path;
pub mod plan;
pub mod primitives;
pub mod problem;
pub mod project;
pub mod reader;
pub mod report;
pub mod resource;
mod resource_kind;
pub mod spec;
pub mod stream;
pub mod trash;
pub mod user;
pub mod view;
pub mod volume;

pub use error::{Error, Kind, Reason, Result};
pub use imbl::OrdMap;
pub use primitives::name::{InstanceId, Name, Target};
pub use primitives::quantity::{Bytes, Cpu, Percent, Span, Timestamp};

/// The version of every stored and transmitted format. A store written by a newer version is rejected.
pub const FORMAT_VERSION: u32 = 5;
