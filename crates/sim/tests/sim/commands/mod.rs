//! Tests of the real command line on the simulated cluster: its output, its refusals, and what the manager decides over time.

mod access;
mod containers;
mod contract;
mod databases;
mod first_commands;
mod harness;
mod invalid_input;
mod jobs;
mod metadata;
mod missing_names;
mod networks;
mod objects;
mod projected_files;
mod servers;
mod services;
mod start_order;
mod volumes;
mod webhooks;
