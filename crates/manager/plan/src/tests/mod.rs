//! Scenario and property tests of the planner. Most drive a simulated cluster with a script of one-line commands.

mod build_servers;
mod by_slot;
mod db_clients;
mod db_failover;
mod derived_state;
mod expansion;
mod explanations;
mod fleets;
mod image_copies;
mod incidents;
mod incremental;
mod isolation;
mod job_summaries;
mod network;
mod platforms;
mod proxy_instances;
mod random_histories;
mod scheduler_properties;
mod several_managers;
mod simulation;
mod site_health;
mod traffic;
mod workload;
