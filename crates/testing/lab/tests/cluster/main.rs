//! Tests of the cluster under faults, restarts and upgrades.

#![allow(clippy::unwrap_used, reason = "a test")]

mod certificate;
mod console;
mod crash;
mod disk;
mod heal;
mod interference;
mod job_upgrades;
mod kubernetes;
mod manager_outage;
mod managers;
mod previous_release;
mod process_restart;
mod projects;
mod reboot;
mod released_state;
mod single_server;
mod swarm;
