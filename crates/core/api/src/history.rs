//! The usage of servers, jobs, containers, volumes and sites over the last 30 days.

use crate::{Span, Timestamp, object::ObjectKind};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `GET` takes a [`HistoryQuery`], and returns a [`UsageHistory`].
pub const PATH: &str = "/v1/stats:history";

/// Selects an object and a period.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HistoryQuery {
    /// `server`, `job`, `container`, `volume`, `site`, or `stack` for the sum of a stack's jobs and containers.
    pub kind: ObjectKind,
    /// The object's name.
    pub name: String,
    /// The length of the period, such as `24h`. The period ends now.
    pub since: String,
}

/// A measured quantity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "HistoryMetric")]
pub enum Metric {
    /// Cores in use.
    Cpu,
    /// Bytes of memory in use.
    Memory,
    /// Bytes of disk space in use.
    Disk,
    /// Bytes read from and written to disks per second.
    DiskIo,
    /// Bytes received per second.
    Received,
    /// Bytes sent per second.
    Sent,
    /// Requests per second.
    Requests,
    /// Responses with a 5xx status, and requests that their visitors gave up on, per second.
    Errors,
    /// Seconds that a response takes.
    Latency,
}

/// The values of one metric, one for each step. A step without a measurement is null.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "HistorySeries")]
pub struct Series {
    /// What was measured.
    pub metric: Metric,
    /// The mean in each step.
    pub mean: Vec<Option<f64>>,
    /// The highest sample in each step.
    pub peak: Vec<Option<f64>>,
}

/// The start of a new revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeploymentMark {
    /// When the revision was deployed.
    pub at: Timestamp,
    /// What was deployed, such as `web revision 4`.
    pub label: String,
}

/// The usage of one object.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct UsageHistory {
    /// The start of the first step.
    pub start: Timestamp,
    /// The length of each step.
    pub step: Span,
    /// The metrics that this kind of object has.
    pub series: Vec<Series>,
    /// The deployments in the period, oldest first.
    pub deployments: Vec<DeploymentMark>,
    /// The reasons why values may be missing or too low, such as a server that did not answer.
    pub warnings: Vec<String>,
}
