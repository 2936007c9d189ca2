//! One planning pass: its view of the cluster, the plan changes that it proposes, an independent plan checker, and the desired
//! state (assignment) that results for each server.

pub(crate) mod assignment;
pub(crate) mod capacity;
pub(crate) mod changes;
pub(crate) mod checker;
pub(crate) mod cluster_view;
pub mod liveness;
pub(crate) mod proposal;
pub(crate) mod propose;
mod scope;
pub mod seed;
