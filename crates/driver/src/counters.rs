//! What the kernel has counted for one container.

use crate::Result;
use api::{InstanceId, Name};
use std::time::Duration;

/// The figures of a container's cgroup. Counters begin at its start; sizes are bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reading {
    /// Processor time.
    pub cpu: Duration,
    /// The part of it in user mode.
    pub user: Duration,
    /// The part of it in the kernel.
    pub system: Duration,
    /// Periods of its quota in which it ran.
    pub periods: u64,
    /// Those in which it used up the quota.
    pub throttled_periods: u64,
    /// Time that it was held back.
    pub throttled: Duration,
    /// All memory that is charged to it.
    pub memory: u64,
    /// The same without inactive page cache.
    pub working_set: u64,
    /// Anonymous memory.
    pub rss: u64,
    /// Page cache.
    pub cache: u64,
    /// Processes killed for want of memory.
    pub oom_kills: u64,
    /// Threads.
    pub threads: u64,
    /// Read from block devices.
    pub read: u64,
    /// Written to block devices.
    pub written: u64,
}

/// Reads those figures.
pub trait Meter {
    /// Fails when the container does not run.
    fn reading(&self, id: InstanceId, container: &Name) -> Result<Reading>;
}
