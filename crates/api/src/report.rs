//! Reports: what a server says it is. Written by its agent only; soft state, sent whole on every new session.

use crate::{
    network::mesh::KeyReport,
    primitives::{
        name::{InstanceId, Name},
        quantity::{Bytes, Timestamp},
    },
    spec::{Limits, Protocol},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// All an agent says about its server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Report {
    /// Who speaks.
    pub server: Name,
    /// Generation of the assignment that this report answers to: everything in it has been begun.
    pub generation: u64,
    /// Generation whose names and routes this server lives by: the latest that the kernel and the DNS server have.
    #[serde(default)]
    pub applied: u64,
    /// Every instance present on the server, also those being removed. What is absent is gone.
    pub instances: BTreeMap<InstanceId, InstanceReport>,
    /// Image manifests whose content is here, by digest.
    #[serde(default)]
    pub images: Vec<String>,
    /// Use of the server.
    #[serde(default)]
    pub usage: ServerUsage,
    /// Things that went wrong outside any instance, each a sentence.
    #[serde(default)]
    pub problems: Vec<String>,
    /// Ports that programs of the server itself have, and that so cannot be published there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<HeldPort>,
    /// How far it is with rotations of WireGuard keys.
    #[serde(default)]
    pub keys: KeyReport,
    /// How its part of each share and pool is.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub shared: BTreeMap<Name, crate::volume::shared_storage::SourceReport>,
}

/// A port that a program of the server itself has.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct HeldPort {
    /// Which.
    pub port: u16,
    /// Of which protocol.
    pub protocol: Protocol,
    /// The program's name.
    pub program: String,
}

/// What a server uses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServerUsage {
    /// Memory in use by everything on the machine.
    pub memory: Bytes,
    /// Processor time in use, in thousandths of a core.
    pub cpu_milli: u32,
    /// Free space below the state directory.
    pub disk_free: Bytes,
    /// Names of the volumes on it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub volumes: BTreeSet<String>,
}

/// One instance as its agent sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InstanceReport {
    /// Where it stands.
    pub phase: Phase,
    /// Whether its checks pass. `Healthy` for one without checks as soon as it runs.
    pub health: Health,
    /// A sentence about the phase or health: the error of a failed start, the last failed check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// Last lines of output, with `Failed` and while checks fail.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub last_lines: Vec<String>,
    /// Main process of the first container, in the server's own process numbering.
    #[serde(default)]
    pub pid: Option<u32>,
    /// When the current run began.
    #[serde(default)]
    pub started: Option<Timestamp>,
    /// Exit code of the last run that ended; 128 + signal number when killed by one.
    #[serde(default)]
    pub exit_code: Option<i32>,
    /// Starts after the first.
    #[serde(default)]
    pub restarts: u32,
    /// Restarts that had been asked for when it was last started. As long as there are more, the rest is about the run before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked: Option<u32>,
    /// Processes of the current run that were killed for want of memory. The main one is not among them while it runs.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub starved: u64,
    /// Limits in force while it runs, of each container in the pod's order. Empty when nobody knows.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub limits: Vec<Limits>,
    /// Checks of what it offers to others, by name, while it runs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub checks: BTreeMap<Name, CheckReport>,
    /// The versions that it was started with, of the files whose change restarts it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub started_with: BTreeMap<String, u64>,
    /// The agent could not write the new files, or could not tell the program of them. `message` says why.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub undelivered: bool,
}

/// How a check went last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CheckReport {
    /// The verdict.
    pub state: CheckState,
    /// Why it fails.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<String>,
}

/// What a check found, in Consul's words.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CheckState {
    /// It is well.
    Passing,
    /// It works, and somebody should look at it.
    Warning,
    /// It fails, or has not passed yet.
    Critical,
}

impl CheckState {
    /// `passing`, `warning`, `critical`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Passing => "passing",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "what serde calls")]
const fn is_zero(number: &u64) -> bool {
    *number == 0
}

impl InstanceReport {
    /// Has its program run, now or before?
    pub const fn has_run(&self) -> bool {
        self.started.is_some()
            || self.exit_code.is_some()
            || self.restarts > 0
            || matches!(self.phase, Phase::Running | Phase::Frozen)
    }

    /// Has its program done what it was there for? One that shall always run is started again, and never says so.
    pub fn has_completed(&self) -> bool {
        self.phase == Phase::Exited && self.exit_code == Some(0)
    }

    /// May names and routes lead here?
    pub fn is_ready(&self) -> bool {
        self.phase == Phase::Running && self.health == Health::Healthy
    }
}

/// Where an instance stands on its server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Known, waiting for its turn.
    Pending,
    /// Its image is being fetched.
    Pulling,
    /// Its root file system, network and processes are being made.
    Starting,
    /// Its program runs.
    Running,
    /// All its processes are held still.
    Frozen,
    /// Its program ended and will be started again after a pause.
    BackOff,
    /// It is being stopped.
    Stopping,
    /// Stopped or ended; files kept.
    Exited,
    /// It could not be started, or kept ending. The planner replaces it (job) or it stays (container).
    Failed,
}

/// Whether checks pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Health {
    /// Not decided yet.
    Starting,
    /// Checks pass, or there are none and it runs.
    Healthy,
    /// So many failures in a row.
    Unhealthy,
    /// It runs on, and nothing leads to it until its readiness probe passes again.
    Unready,
}

/// Use of one instance. Asked for by `stats` and `top`, never part of a report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InstanceStats {
    /// Memory charged to the pod, without reclaimable page cache.
    pub memory: Bytes,
    /// Processor time used since the start, in microseconds.
    pub cpu_micros: u64,
    /// Processes and threads.
    pub pids: u32,
    /// Bytes received and sent on its network interface.
    pub received: Bytes,
    /// Bytes sent.
    pub sent: Bytes,
    /// Processes that were killed for want of memory.
    #[serde(default)]
    pub starved: u64,
}

/// What one instance used between two looks of its agent, which remembers them for two hours.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Sample {
    /// When the second look was.
    pub at: Timestamp,
    /// Processor time between the two, in thousandths of a core.
    pub cpu_milli: u32,
    /// Memory charged to the pod, without reclaimable page cache.
    pub memory: Bytes,
}

/// Use of one instance now, and before.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InstanceUse {
    /// Now.
    #[serde(flatten)]
    pub now: InstanceStats,
    /// Before, the oldest first, when that was asked for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub samples: Vec<Sample>,
}
