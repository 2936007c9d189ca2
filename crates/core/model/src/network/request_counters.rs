//! The request counters of load balancers and web servers, which the manager reads through their servers' agents.

use crate::{InstanceId, Name};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The agent's path that reads counters. It takes a [`CounterQuery`] and returns [`CounterReadings`].
pub const PATH: &str = "/v1/requests";

/// The proxy instances on one server whose counters are to be read.
pub type CounterQuery = BTreeMap<InstanceId, CounterSource>;
/// The counters of each proxy instance that could be read.
pub type CounterReadings = BTreeMap<InstanceId, Counters>;
/// The values of one proxy's counters, by name. Any of them may start again from 0.
pub type Counters = BTreeMap<String, u64>;

/// Where a proxy keeps its counters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CounterSource {
    /// HAProxy's statistics page, which has a counter for each `server` line.
    Haproxy,
    /// The [`nginx_counter_file`] of each of these jobs. A counter has the name of its job.
    Nginx(BTreeSet<Name>),
}

/// Returns the file in an Nginx container to which one byte is appended for each request to a job.
pub fn nginx_counter_file(job: &Name) -> String {
    format!("/dev/shm/requests.{job}")
}
