//! Tests on the simulated cluster.

#![allow(clippy::unwrap_used, reason = "a test")]

mod alerts;
mod commands;
mod data_operations;
mod faults;
mod generations;
mod history;
mod kubernetes;
mod managers;
mod operating_system;
mod operations;
mod overload;
mod projects;
mod seeds;
mod user_histories;
