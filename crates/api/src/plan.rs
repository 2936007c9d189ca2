//! The plan: what we decided, complete, so that executing leaves nothing to choose. Written by the planner only.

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

/// One instance in its place. Everything but `wanted` and `leases` stays as it is for the instance's life; a lone container can be
/// given another `address`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Placement {
    /// Never used again.
    pub id: InstanceId,
    /// Its number in the job, from 1. A lone container is the only one of its kind, and has 1.
    pub slot: u32,
    /// Where it runs.
    pub server: Name,
    /// Its address, inside that server's subnet, unique in the cluster while the placement exists.
    pub address: Ipv4Addr,
    /// Which template of the job (`JobSpec::revision`); 0 for a lone container.
    pub revision: u32,
    /// What the agent shall make of it. Moves forward only: `Run` → `Drain` → `Stop`.
    pub wanted: Wanted,
    /// When it was placed; the healthy deadline counts from here.
    pub placed: Timestamp,
    /// Why it is here and not elsewhere, in words.
    pub reason: String,
    /// Its addresses in the networks it is attached to. They come and go with its attachments.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leases: Vec<Lease>,
}

impl Placement {
    /// Whether it was placed for the container or job that was `created` then, and not for a predecessor of the same name.
    pub fn belongs_to(&self, created: Timestamp) -> bool {
        self.placed >= created
    }

    /// The address of its own that leads to it first. None: it has none yet.
    pub fn primary_address(&self, mode: NetworkMode) -> Option<Ipv4Addr> {
        match mode {
            NetworkMode::Attached => self.leases.first().map(|lease| lease.address),
            NetworkMode::Cluster | NetworkMode::None | NetworkMode::Host => Some(self.address),
        }
    }
}

/// What an instance has of a network that it is attached to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Lease {
    /// The network.
    pub network: Name,
    /// Number of its link inside: `eth1`. It stays as long as the lease.
    pub number: u8,
    /// Its address, unique in the network.
    pub address: Ipv4Addr,
}

/// Whose an instance is. A container and a job may have the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Owner<'a> {
    /// A lone container's.
    Container(&'a Name),
    /// A job's.
    Job(&'a Name),
}

impl<'a> Owner<'a> {
    /// Its name.
    pub fn name(self) -> &'a Name {
        match self {
            Self::Container(name) | Self::Job(name) => name,
        }
    }

    /// What people call its instance: a container by its name, an instance of a job by the job's name and its slot, `web/3`.
    pub fn instance_name(self, placement: &Placement) -> String {
        match self {
            Self::Container(name) => name.to_string(),
            Self::Job(name) => format!("{name}/{}", placement.slot),
        }
    }
}

/// What the agent shall make of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Wanted {
    /// Running (a lone container: whatever its spec's `power` says).
    Run,
    /// Out of names and routes; still running for its last connections, then stopped by the agent itself.
    Drain,
    /// Stopped now and removed. The placement goes once the agent says it is gone, or its server is lost.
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
    /// The upgrade under way or last ended.
    #[serde(default)]
    pub rollout: Option<Rollout>,
    /// Slots whose instances failed lately, for back-off.
    #[serde(default)]
    pub failures: Vec<SlotFailures>,
    /// The latest failure, if a program ended: a sentence, then the last lines of its log. The log is removed with the instance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<String>,
    /// Where the volumes of slots are, in order of slots.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub homes: Vec<Home>,
    /// Slots that have done their work and are not run again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub completed: Vec<Completed>,
}

/// A slot whose program ended well, in a job that runs to completion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Completed {
    /// From 1.
    pub slot: u32,
    /// What it ran: another revision is other work.
    pub revision: u32,
    /// When that was noticed.
    pub at: Timestamp,
}

/// The server that has the volumes of a slot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Home {
    /// From 1.
    pub slot: u32,
    /// Where they are.
    pub server: Name,
    /// When the first instance that used them was placed.
    pub since: Timestamp,
}

/// Where a deleted job has left data, so that each slot of a new job can return to its own. The API writes it with the deletion.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedJob {
    /// When the job was deleted.
    pub deleted: Timestamp,
    /// The servers of its slots.
    pub homes: Vec<Home>,
    /// The names of its volumes, and the paths of its anonymous volumes and of the servers' directories.
    pub sources: BTreeSet<String>,
}

/// A slot that could not be placed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Waiting {
    /// From 1.
    pub slot: u32,
    /// With counts: `3 servers: not enough memory (largest free: 11.2G on s3)`.
    pub reasons: Vec<String>,
    /// It waits for this container or job, not for a place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<Name>,
    /// The slot is in back-off after a failed instance. It does not wait for a place.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
}

/// Failures of a slot's instances in a row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SlotFailures {
    /// From 1.
    pub slot: u32,
    /// In a row, without one becoming healthy between.
    pub count: u32,
    /// The last one.
    pub last: Timestamp,
}

/// An upgrade or rollback on its way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Rollout {
    /// The revision it goes to.
    pub to: u32,
    /// The revision it came from, and goes back to when it fails.
    pub from: u32,
    /// Where it stands.
    pub state: RolloutState,
    /// When it began.
    pub started: Timestamp,
    /// When the last batch was begun.
    pub last_batch: Timestamp,
    /// When all new instances placed before were last found healthy after one of them had been on its way.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub healthy_since: Option<Timestamp>,
    /// The first batch has stayed healthy for the whole monitor time, so the others need not be waited for as long.
    #[serde(default)]
    pub proven: bool,
    /// Why it failed, with the last log lines if there are any.
    #[serde(default)]
    pub message: Option<String>,
}

/// Where an upgrade stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RolloutState {
    /// Instances are being replaced.
    Running,
    /// Every slot runs the new revision, healthy.
    Done,
    /// It failed; the old revision is being brought back.
    RollingBack,
    /// It failed, and every slot runs the old revision again.
    RolledBack,
}

/// A lone container's part of the plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerPlan {
    /// None while it waits for a place.
    pub placement: Option<Placement>,
    /// Why it waits.
    #[serde(default)]
    pub waiting: Vec<String>,
}

/// Pause before a failed slot is tried again: 0.25 s doubling to 30 s, so a broken image does not keep a cluster busy.
pub fn retry_delay(failures: u32) -> Span {
    Span(250u64.saturating_mul(1 << failures.saturating_sub(1).min(7)).min(30_000))
}
