//! The life cycle of a sandbox: creation, powering servers off and on, and teardown.

pub mod create;
pub mod power;
pub mod resize;
pub mod teardown;
