//! The load of instances, which autoscalers read from the agents.

use crate::{Bytes, InstanceId};
use serde::{Deserialize, Serialize};

/// The agent's path that takes a list of [`LoadQuery`], and returns a [`LoadReading`] for each of those instances that runs.
pub const LOAD_PATH: &str = "/v1/load";

/// Asks an agent for the load of one instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadQuery {
    pub id: InstanceId,
    /// Whether to count the instance's connections, which costs more than the other values.
    pub connections: bool,
}

/// The counters of one instance at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadReading {
    /// The time of the reading, in milliseconds since the server booted.
    pub uptime: u64,
    /// The CPU time used since the instance started, in microseconds.
    pub cpu_micros: u64,
    /// The memory charged to the instance, without reclaimable page cache.
    pub memory: Bytes,
    /// The established inbound connections, if they were asked for and could be counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connections: Option<u32>,
}
