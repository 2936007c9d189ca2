//! What the API answers, and what it is asked: the stable JSON contract behind every list and every `-o json`.

mod image;
mod instance_state;
mod job;
mod service;
mod start_outcome;
mod whoami;

pub use image::{
    ArchiveFormat, BootstrapRequest, CloneRequest, CommitOrder, CommitRequest, Login, LoginRequest, Pruned, PullRequest,
    PushRequest, SnapshotRequest,
};
pub use instance_state::InstanceState;
pub use job::{JobCreated, JobRequest, ScaleRequest, UpgradeRequest};
pub use service::{ExternalCheck, ExternalCheckOptions, PublishRequest, ServiceKind, ServiceView};
pub use whoami::Whoami;

use crate::{
    cluster::server::{Liveness, ServerFacts, ServerSpec},
    image::{ImageConfig, registry::Access},
    plan::{Lease, Rollout, Wanted},
    primitives::{
        name::{InstanceId, Name},
        quantity::{Bytes, Cpu, Timestamp},
    },
    report::{Health, InstanceStats, Phase, Sample},
    spec::{ContainerKind, ContainerSpec, JobSpec, Limits, PodTemplate, PublishedPort},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

/// Who answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Version {
    /// Of the binary.
    pub version: String,
    /// Of what is stored and transmitted: [`crate::FORMAT_VERSION`].
    pub format: u32,
    /// The cluster's name.
    pub cluster: Name,
    /// Names end in this.
    pub domain: String,
}

/// A server asks to join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JoinRequest {
    /// The token a person was given (the secret part).
    pub secret: String,
    /// Name it would like.
    pub name: Name,
    /// Address other servers reach it at; the one it connects from when absent.
    pub address: Option<IpAddr>,
    /// Subnet it would like; the next free one when absent.
    pub subnet: Option<ipnet::Ipv4Net>,
    /// Certificate signing request, PEM.
    pub csr: String,
    /// What it has.
    pub facts: ServerFacts,
    /// Labels.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
}

/// It may.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "JoinAnswer")]
pub struct JoinResponse {
    /// The server as recorded.
    pub server: ServerSpec,
    /// Its certificate, PEM.
    pub certificate: String,
    /// The cluster's authority, PEM.
    pub authority: String,
}

/// A token. The secret is shown once, when it is made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Token {
    /// First characters of the hash of the secret.
    pub id: String,
    /// The whole token (address, fingerprint of the authority, secret), only in the answer to its making.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// Until when it may be used.
    pub expires: Timestamp,
    /// How often it may still be used.
    pub uses_left: u32,
    /// What it allows at the registry, when it is for that; servers do not join with it then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub registry: Option<Access>,
    /// Its role and last use, when it is for the API.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api: Option<crate::cluster::access::ApiToken>,
}

/// A server in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServerView {
    /// As recorded.
    #[serde(flatten)]
    pub spec: ServerSpec,
    /// Whether it is there.
    pub liveness: Liveness,
    /// Instances placed on it.
    pub instances: u32,
    /// Reserved by them.
    pub reserved_memory: Bytes,
    /// Reserved by them, thousandths of a core.
    pub reserved_cpu: u32,
    /// In use.
    pub usage: crate::report::ServerUsage,
    /// What its agent complains about.
    pub problems: Vec<String>,
}

/// A container or instance in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ContainerView {
    /// `web/3` or `c1`.
    pub name: String,
    /// The instance, once placed.
    pub id: Option<InstanceId>,
    /// Its job, if it is an instance of one.
    pub job: Option<Name>,
    /// Its number in the job, from 1. A container that is no job's has 1.
    pub slot: u32,
    /// Application or system.
    pub kind: ContainerKind,
    /// Image as typed.
    pub image: String,
    /// Image by digest.
    pub digest: Option<String>,
    /// Where it is.
    pub server: Option<Name>,
    /// Its address.
    pub address: Option<Ipv4Addr>,
    /// In words: `running`, `waiting`, `pulling`, …, `unknown` when its server does not answer.
    pub state: InstanceState,
    /// Where its agent says it stands.
    pub phase: Option<Phase>,
    /// What the plan wants of it.
    pub wanted: Option<Wanted>,
    /// Whether checks pass.
    pub health: Option<Health>,
    /// It has a check; without one it is healthy as soon as it runs.
    #[serde(default)]
    pub checked: bool,
    /// It waits for something that will not come by itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stuck: bool,
    /// Sentence about state or health.
    pub message: Option<String>,
    /// Last lines of output after a failure.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub last_lines: Vec<String>,
    /// Main process on its server.
    pub pid: Option<u32>,
    /// When it was made: a lone container by somebody, an instance by the plan.
    #[serde(default)]
    pub created: Option<Timestamp>,
    /// When the current run began.
    pub started: Option<Timestamp>,
    /// Exit code of the last run that ended.
    pub exit_code: Option<i32>,
    /// Starts after the first.
    pub restarts: u32,
    /// The job's revision it runs; 0 for a lone container.
    pub revision: u32,
    /// Published ports.
    pub publish: Vec<PublishedPort>,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// What it may use.
    #[serde(default)]
    pub limits: Limits,
    /// What its server holds it to now; nothing while it does not run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limits_in_force: Option<Limits>,
    /// Its addresses in the networks that it has joined.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leases: Vec<Lease>,
    /// Its IPv6 addresses with their prefix lengths, by network.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub ipv6: std::collections::BTreeMap<Name, ipnet::Ipv6Net>,
}

/// A container or instance whole: how it stands, what it was made of, and what its image says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ContainerDetail {
    /// As in a list.
    #[serde(flatten)]
    pub view: ContainerView,
    /// What it was made of.
    pub template: Arc<PodTemplate>,
    /// How its image says that it is run; nothing when that image has no name any more.
    #[serde(default)]
    pub image_config: Option<ImageConfig>,
    /// It is removed as soon as its program ends.
    #[serde(default)]
    pub remove_on_exit: bool,
}

/// A job in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JobView {
    /// As asked for.
    #[serde(flatten)]
    pub spec: JobSpec,
    /// Instances that are healthy, on the current revision.
    pub healthy: u32,
    /// Instances that run.
    pub running: u32,
    /// Slots whose program has ended well and is not started again.
    #[serde(default)]
    pub completed: u32,
    /// Slots that wait for a place, and why.
    pub waiting: Vec<crate::plan::Waiting>,
    /// They wait for something that will not come by itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stuck: bool,
    /// How the instance that failed last has ended: a sentence, then its last lines. Absent once all slots have served for a while.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_failure: Option<String>,
    /// The upgrade under way or last ended.
    pub rollout: Option<Rollout>,
    /// Every instance.
    pub instances: Vec<ContainerView>,
    /// It has been deleted and its last instances are going.
    pub deleting: bool,
}

/// Make a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ContainerRequest {
    /// As in [`ContainerSpec`]; admission fills in digests and defaults.
    pub spec: ContainerSpec,
    /// Only say what would be done.
    #[serde(default)]
    pub dry_run: bool,
}

/// Change what a container may use, without restarting it. What is absent stays as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LimitsRequest {
    /// Memory.
    #[serde(default)]
    pub memory: Option<Bytes>,
    /// Processor time.
    #[serde(default)]
    pub cpu: Option<Cpu>,
    /// Processes and threads.
    #[serde(default)]
    pub pids: Option<u32>,
    /// Its files and logs on disk.
    #[serde(default)]
    pub disk: Option<Bytes>,
    /// Limits to take away.
    #[serde(default)]
    pub without: Vec<LimitName>,
}

/// One of [`Limits`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum LimitName {
    /// Memory.
    Memory,
    /// Processor time.
    Cpu,
    /// Processes and threads: back to the default.
    Pids,
    /// Its files and logs on disk: back to the default.
    Disk,
}

impl LimitsRequest {
    /// What the limits are after this change.
    pub fn applied_to(&self, before: &Limits) -> Limits {
        let kept = |name| !self.without.contains(&name);
        Limits {
            memory: self.memory.or(before.memory.filter(|_| kept(LimitName::Memory))),
            cpu: self.cpu.or(before.cpu.filter(|_| kept(LimitName::Cpu))),
            pids: self.pids.or(before.pids.filter(|_| kept(LimitName::Pids))),
            disk: self.disk.or(before.disk.filter(|_| kept(LimitName::Disk))),
            ..before.clone()
        }
    }
}

/// What a change answers: what was written, and at which revision, so that a watcher can begin there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Changed")]
pub struct ChangeSummary {
    /// Revision of the commit; 0 for a dry run or when nothing changed.
    pub revision: u64,
    /// Nothing had to be changed.
    pub unchanged: bool,
    /// What was, or would be, done, a line each.
    pub summary: Vec<String>,
}

/// A named volume on a server. Several servers may each have one of the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeView {
    /// Its name.
    pub name: String,
    /// Where it is. Absent for a shared volume, and for one that waits for its first container.
    pub server: Option<Name>,
    /// Containers and jobs that mount it, also those that are stopped.
    pub used_by: Vec<Name>,
    /// Absent for a volume that a first mount has made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<crate::volume::Volume>,
}

impl VolumeView {
    /// Whether it comes and goes with a share.
    pub fn is_whole_share(&self) -> bool {
        self.record.as_ref().is_some_and(|record| record.storage.is_whole_share(&self.name))
    }
}

/// Use of one instance with its name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StatsView {
    /// `web/3` or `c1`.
    pub name: String,
    /// Where.
    pub server: Name,
    /// Use.
    #[serde(flatten)]
    pub stats: InstanceStats,
    /// Memory limit, if any.
    pub memory_limit: Option<Bytes>,
    /// When it was read.
    pub at: Timestamp,
    /// How it was before, the oldest first, when that was asked for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub samples: Vec<Sample>,
}

/// What a container has on the disk of its server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SizeView {
    /// Files that it has made or changed, volumes and logs excepted.
    pub written: Bytes,
}

/// Whether names and routes have arrived everywhere.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Settled")]
pub struct PropagationStatus {
    /// Living servers that do not have them yet. Waited for in vain, for as long as a server may be slow.
    pub behind: Vec<Name>,
}

/// Why something is as it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Why")]
pub struct Explanation {
    /// One sentence.
    pub answer: String,
    /// Facts it rests on, a line each.
    pub facts: Vec<String>,
    /// What would change it.
    pub fix: Option<String>,
}

/// The shared template pointer used by requests and specs alike.
pub type SharedTemplate = Arc<PodTemplate>;
