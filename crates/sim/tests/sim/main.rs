//! Tests on the simulated cluster.

#![allow(clippy::unwrap_used, reason = "a test")]

mod faults;
mod operating_system;
mod seeds;
