//! Tests of the real command line on the simulated cluster: its output, its refusals, and what the manager decides over time.

mod access;
mod compose;
mod containers;
mod contract;
mod databases;
mod first_commands;
pub mod harness;
mod invalid_input;
mod job_logs;
mod jobs;
mod large_jobs;
mod managers;
mod metadata;
mod missing_names;
mod networks;
mod objects;
mod projected_files;
mod reconnects;
mod scaling;
mod servers;
mod services;
mod stacks;
mod start_order;
mod swarm;
mod tasks;
mod volumes;
mod webhooks;
