//! The cluster under faults and changes.

#![allow(clippy::unwrap_used, reason = "a test")]

mod certificate;
mod crash;
mod disk;
mod heal;
mod meddling;
mod restart;
mod single;
mod upgrade;
