//! The plan: the scheduler's decisions, in enough detail that executing them involves no further choices. Only the planner writes
//! it.

use crate::{
    primitives::{
        name::{InstanceId, Name},
        quantity::{Span, Timestamp},
    },
    spec::NetworkMode,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, net::Ipv4Addr};

/// The server and address of one instance. Only `wanted` and `leases` change during the instance's life, and the `address` of a
/// standalone container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// The instance's id, which is never reused.
    pub id: InstanceId,
    /// The instance's slot in its job, counted from 1. A standalone container has slot 1.
    pub slot: u32,
    pub server: Name,
    /// The instance's address in the server's subnet. It is unique in the cluster while the placement exists.
    pub address: Ipv4Addr,
    /// The revision of the job's template (`JobSpec::revision`), or 0 for a standalone container.
    pub revision: u32,
    /// The desired lifecycle state. It only moves forward: `Run` → `Drain` → `Stop`.
    pub wanted: Wanted,
    /// When the instance was placed. The deadline for becoming healthy counts from this time.
    pub placed: Timestamp,
    /// A human-readable reason for the choice of server.
    pub reason: String,
    /// The instance's addresses in the networks that it is attached to. They are added and removed with its attachments.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leases: Vec<Lease>,
}

impl Placement {
    /// Whether the placement belongs to the container or job with this creation time, and not to an earlier one with the same
    /// name.
    pub fn belongs_to(&self, created: Timestamp) -> bool {
        self.placed >= created
    }

    /// Returns the instance's primary address in this network mode, or `None` if it has none yet.
    pub fn primary_address(&self, mode: NetworkMode) -> Option<Ipv4Addr> {
        match mode {
            NetworkMode::Attached => self.leases.first().map(|lease| lease.address),
            NetworkMode::Cluster | NetworkMode::None | NetworkMode::Host => Some(self.address),
        }
    }
}

/// An instance's address and interface in a network that it is attached to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Lease {
    /// The network.
    pub network: Name,
    /// The interface number inside the pod, such as 1 for `eth1`. It is fixed for the life of the lease.
    pub number: u8,
    /// The instance's address, which is unique in the network.
    pub address: Ipv4Addr,
}

/// The container or job that an instance belongs to. A container and a job may have the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Owner<'a> {
    /// A standalone container.
    Container(&'a Name),
    Job(&'a Name),
}

impl<'a> Owner<'a> {
    pub fn name(self) -> &'a Name {
        match self {
            Self::Container(name) | Self::Job(name) => name,
        }
    }

    /// Returns the instance's display name: a container's name, or a job's name and the slot, such as `web/3`.
    pub fn instance_name(self, placement: &Placement) -> String {
        match self {
            Self::Container(name) => name.to_string(),
            Self::Job(name) => format!("{name}/{}", placement.slot),
        }
    }
}

/// The desired lifecycle state of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Wanted {
    /// The instance should run. A standalone container follows the `power` field of its spec.
    Run,
    /// The instance is removed from DNS and routes. It keeps running for its remaining connections, and the agent then stops it.
    Drain,
    /// The instance is stopped immediately and removed. The placement is deleted once the agent reports it gone, or the server is
    /// lost.
    Stop,
}

/// A job's part of the plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobPlan {
    /// Old and new instances. At most one per slot is `Run` in steady state; two during a replacement.
    pub placements: Vec<Placement>,
    /// Slots that have no running placement, and why.
    #[serde(default)]
    pub waiting: Vec<Waiting>,
    /// The upgrade in progress, or the last one that ended.
    #[serde(default)]
    pub rollout: Option<Rollout>,
    /// The slots whose instances failed recently, for back-off.
    #[serde(default)]
    pub failures: Vec<SlotFailures>,
    /// The latest failure in which a program exited: a message, then the last lines of its log. They are kept here because the
    /// log is removed with the instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<String>,
    /// The servers that hold the slots' volumes, in slot order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub homes: Vec<Home>,
    /// The slots that have run to completion and are not run again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub completed: Vec<Completed>,
}

/// A slot whose program exited with 0, in a job that runs to completion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Completed {
    /// The slot number, counted from 1.
    pub slot: u32,
    /// The revision that completed. Another revision counts as new work.
    pub revision: u32,
    /// When the completion was observed.
    pub at: Timestamp,
}

/// The server that has the volumes of a slot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Home {
    /// The slot number, counted from 1.
    pub slot: u32,
    pub server: Name,
    /// When the first instance that used the volumes was placed.
    pub since: Timestamp,
}

/// The locations of a deleted job's data, so that each slot of a new job with the same name can return to its own data. The API
/// writes it when the job is deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedJob {
    /// When the job was deleted.
    pub deleted: Timestamp,
    /// The server of each slot.
    pub homes: Vec<Home>,
    /// The names of the job's volumes, and the paths of its anonymous volumes and host directories.
    pub sources: BTreeSet<String>,
}

/// A slot that could not be placed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Waiting {
    /// The slot number, counted from 1.
    pub slot: u32,
    /// The reasons with server counts, such as `3 servers: not enough memory (largest free: 11.2G on s3)`.
    pub reasons: Vec<String>,
    /// The container or job that the slot is waiting for. If set, the slot is not waiting for a server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<Name>,
    /// Whether the slot is in back-off after a failed instance. If so, it is not waiting for a server.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
}

/// The consecutive failures of a slot's instances.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotFailures {
    /// The slot number, counted from 1.
    pub slot: u32,
    /// The number of failures since an instance of the slot was last healthy.
    pub count: u32,
    /// The time of the last failure.
    pub last: Timestamp,
}

/// The progress of a job's upgrade or rollback.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Rollout {
    /// The target revision.
    pub to: u32,
    /// The previous revision, which is restored if the upgrade fails.
    pub from: u32,
    /// The rollout's current state.
    pub state: RolloutState,
    /// When the rollout started.
    pub started: Timestamp,
    /// When the latest batch started.
    pub last_batch: Timestamp,
    /// When all new instances placed so far last became healthy, after at least one had been starting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub healthy_since: Option<Timestamp>,
    /// Whether the first batch stayed healthy for the whole monitor time. Later batches then need a shorter wait.
    #[serde(default)]
    pub proven: bool,
    /// The reason for the failure, with the last log lines if there are any.
    #[serde(default)]
    pub message: Option<String>,
}

/// The state of a job's upgrade.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RolloutState {
    /// Instances are being replaced.
    Running,
    /// Every slot runs the new revision and is healthy.
    Done,
    /// The upgrade failed, and the old revision is being restored.
    RollingBack,
    /// The upgrade failed, and every slot runs the old revision again.
    RolledBack,
}

/// A standalone container's part of the plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerPlan {
    /// The placement, or `None` while the container is waiting for a server.
    pub placement: Option<Placement>,
    /// The reasons why the container is not placed.
    #[serde(default)]
    pub waiting: Vec<String>,
}

/// Returns the delay before a failed slot is retried. It doubles from 0.25 s up to 30 s, so that a broken image does not keep the
/// cluster busy.
pub fn retry_delay(failures: u32) -> Span {
    Span(250u64.saturating_mul(1 << failures.saturating_sub(1).min(7)).min(30_000))
}
