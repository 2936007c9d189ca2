//! Per-container resource counters from the kernel.

use crate::Result;
use model::{InstanceId, Name, stream::ContainerProcess};
use std::time::Duration;

/// The statistics of a container's cgroup. Counters start at zero when the container starts, and sizes are in bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reading {
    /// Total CPU time.
    pub cpu: Duration,
    /// CPU time spent in user mode.
    pub user: Duration,
    /// CPU time spent in the kernel.
    pub system: Duration,
    /// The number of CPU quota periods in which the container ran.
    pub periods: u64,
    /// The number of periods in which the container used up its CPU quota.
    pub throttled_periods: u64,
    /// The total time for which the container was throttled.
    pub throttled: Duration,
    /// All memory charged to the container.
    pub memory: u64,
    /// The memory charged to the container, excluding inactive page cache.
    pub working_set: u64,
    /// Anonymous memory.
    pub rss: u64,
    /// Page cache.
    pub cache: u64,
    /// The number of processes killed by the OOM killer.
    pub oom_kills: u64,
    /// The current number of threads.
    pub threads: u64,
    /// Bytes read from block devices.
    pub read: u64,
    /// Bytes written to block devices.
    pub written: u64,
}

/// The total time for which at least one process has waited for each resource. Only the difference of two readings has a meaning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Waits {
    pub cpu: Duration,
    pub memory: Duration,
    pub disk: Duration,
}

/// Reads the cgroup statistics of containers and pods.
pub trait Meter {
    /// Returns the current statistics. Fails if the container is not running.
    fn reading(&self, id: InstanceId, container: &Name) -> Result<Reading>;

    /// Returns how many of the pod's processes were OOM-killed. This is polled constantly, so it must be cheap.
    fn oom_kills(&self, id: InstanceId) -> Result<u64>;

    /// Returns the bytes that the pod has read from and written to block devices, or 0 if the kernel does not count them.
    fn disk_io(&self, id: InstanceId) -> u64;

    /// Returns how long a pod, or else the whole server, has waited. What the kernel does not count is zero.
    fn waits(&self, pod: Option<InstanceId>) -> Waits;

    /// Lists the container's processes, ordered by their ids. A container that is not running has none.
    fn processes(&self, id: InstanceId, container: &Name) -> Vec<ContainerProcess>;
}
