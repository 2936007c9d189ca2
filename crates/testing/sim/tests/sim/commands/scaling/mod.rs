//! Tests of autoscaling, fleets, rebalancing, drills and Autopilot.

mod autopilot;
mod balance;
mod fleets;
mod instances;
mod sleep;
mod stack_files;
