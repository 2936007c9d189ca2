//! Decides how many instances a job with an autoscaling rule has.
//!
//! [`observe`] reads the job from the cluster state, [`History::record`] turns the agents' counters into samples, and [`decide`]
//! computes the count from the rule, those samples and the time.

mod decision;
mod history;
mod job;
mod meter;
mod rule;
#[cfg(test)]
mod tests;

pub use decision::{Decision, decide};
pub use history::{History, SAMPLE_INTERVAL};
pub use job::{Instance, ObservedJob, observe};
pub use meter::Readings;
pub use rule::{admit, check_job, rule_of, rules};
