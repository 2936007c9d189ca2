//! Containers and jobs, from their creation to their removal.

pub mod autoscale;
pub mod commits;
pub mod containers;
pub mod instances;
pub mod jobs;
pub mod launch;
pub mod prune;
pub mod rebalance;
pub mod traffic;
pub mod transfers;
