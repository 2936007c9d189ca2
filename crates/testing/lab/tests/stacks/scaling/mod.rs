//! Tests of autoscaling, fleets, rebalancing, drills and Autopilot under real load.

mod autopilot;
mod balance;
mod fleets;
mod instances;
mod sleep;
