//! One planning pass: its view of the cluster, the proposal that it produces, the checker for that result, and the servers' assignments.

pub(crate) mod assignment;
pub(crate) mod checker;
pub(crate) mod cluster_view;
pub mod liveness;
pub(crate) mod proposal;
pub(crate) mod propose;
