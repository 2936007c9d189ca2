//! Tests of jobs and standalone containers: their lifecycle, upgrades, draining and data.

pub mod completion;
pub mod data_locality;
pub mod jobs;
pub mod monitor_time;
pub mod rollouts;
pub mod standalone;
pub mod withdrawal;
