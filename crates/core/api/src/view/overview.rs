//! Summaries of the cluster whose size does not depend on the cluster's.

use super::{Explanation, InstanceDiagnosis, InstanceState, ProblemKind, ServerView};
use crate::{Name, report::InstanceStats};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The number of rows in a page of a summary.
pub const PAGE_ROWS: usize = 50;

/// Selects the servers of an overview.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default)]
pub struct OverviewQuery {
    /// Lists only the servers whose names contain this text.
    pub q: String,
    /// The number of servers to skip. At most 50 are listed.
    pub offset: usize,
    /// Leaves out the explanations of problems and the names of instances.
    pub brief: bool,
}

/// The problems of a project, and where its instances run.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Overview {
    /// The number of jobs, without their runs.
    pub jobs: usize,
    /// The number of placed instances and containers that are meant to run.
    pub instances: usize,
    /// The number of those that run and pass their checks.
    pub healthy: usize,
    /// The number of jobs and containers that have a problem.
    pub problem_count: usize,
    /// If all projects are selected: that number for each project that has problems, by the project's name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub problems_by_project: BTreeMap<String, usize>,
    /// The most serious problems.
    pub problems: Vec<WorkloadProblem>,
    /// The number of servers that match the query.
    pub server_count: usize,
    /// The number of those that are lost.
    pub lost_servers: usize,
    /// One page of those servers. Servers with problems come first.
    pub servers: Vec<ServerOverview>,
}

/// A job or container that needs attention.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct WorkloadProblem {
    /// The name of the job or container.
    pub name: Name,
    /// Whether it is a job.
    pub is_job: bool,
    /// Whether the job has an earlier revision that did not fail.
    pub can_roll_back: bool,
    /// What is wrong.
    pub kind: ProblemKind,
    /// The explanation, with its first facts.
    pub why: Explanation,
}

/// A server with the project's instances on it.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ServerOverview {
    /// The server.
    pub server: ServerView,
    /// The number of the project's instances.
    pub instances: usize,
    /// The number of those that crash or fail their checks.
    pub failing: usize,
    /// Some or all of the instances, unhealthy ones first. It is empty above 50 servers.
    pub listed: Vec<InstanceSummary>,
}

/// An instance in an overview.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct InstanceSummary {
    /// The name, such as `web/1`.
    pub name: String,
    /// The state. An instance is `starting` until it has passed its first checks, and `back-off` while it recovers.
    pub state: InstanceState,
    /// The state that lists show, and what is wrong.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub diagnosis: Option<InstanceDiagnosis>,
}

/// Selects a page of the instances that use the most of a resource.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RankingQuery {
    /// The resource to sort by.
    pub by: RankedResource,
    /// Lists only the jobs and containers whose names contain this text.
    pub q: String,
    /// The number of instances to skip. At most 50 are listed.
    pub offset: usize,
}

/// A resource by which instances can be sorted.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RankedResource {
    /// Current processor use.
    #[default]
    Cpu,
    /// Current memory use.
    Memory,
    /// The bytes received and sent since the start.
    Network,
}

/// One page of running instances, highest usage first.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct UsageRanking {
    /// The number of instances on all pages.
    pub total: usize,
    /// The instances of this page.
    pub rows: Vec<RankedInstance>,
}

/// The usage of one instance.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct RankedInstance {
    /// The name, such as `web/1`.
    pub name: String,
    /// The instance's server.
    pub server: Name,
    /// Recent processor use, in thousandths of a core.
    pub cpu_milli: u64,
    /// The instance's counters.
    pub stats: InstanceStats,
}
