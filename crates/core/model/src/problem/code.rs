//! The codes of problems, with the wording, the audience and the remedy of each.
//!
//! A new code needs a variant and an arm in `ProblemCode::template`. Older releases read it as `Unknown`. A released code keeps
//! its name and its facts, because a manager words the problems of agents of other releases.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What is wrong. Sentences may change, but these names are stable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ProblemCode {
    /// The disk of the state directory has less than `space` or fewer than `files` inodes left.
    DiskNearlyFull,
    /// The agent cannot create or release the disk space that it reserves for itself.
    DiskReserveFailed,
    /// A test write to the disk of the state directory fails or hangs, as `fault` says.
    DiskFailing,
    /// The disk that has `volume` on `server` refuses writes, because of `fault`.
    VolumeUnwritable,
    /// A workload runs, but one of its volumes cannot be written.
    DataUnwritable,
    /// A test write to a share or pool fails on `server`, because of `fault`. `place` is a part's directory, or the mount.
    StorageUnwritable,
    /// A database's primary answers, but cannot commit, because of `fault`.
    DatabaseUnwritable,
    /// Several `servers` hold the floating IP `address` at once.
    AddressSplit,
    /// The latest `commit` of the `branch` that an application follows is not deployed, because of `error`.
    CommitNotDeployed,
    /// The last poll of the repository that an application follows failed.
    PollFailed,
    /// The object still runs an outdated image, because its update has failed with `error`.
    UpdateFailed,
    /// A schedule's runs are skipped or queued, because `run` has not ended after `age`.
    ScheduleBehind,
    /// A token with `role` is in use, and soon reaches the time `expires`.
    TokenExpiring,
    /// A token with `role` was in use until the time `expires`.
    TokenExpired,
    /// A channel or webhook does not accept messages, because of `error`.
    DeliveryFailed,
    /// Another program's firewall rules drop traffic that Roost needs.
    HostFirewall,
    /// The server has containers that the recovered store does not know.
    StrayContainers,
    /// The agent cannot apply the server's links, routes or firewall rules.
    NetworkFailed,
    /// A part of the network does not work, such as encryption, BGP or the protection against spoofing.
    NetworkDegraded,
    /// No packet passes between the containers of `server` and those of `peers`. The path must carry `traffic`.
    PathBlocked,
    /// Large packets between `server` and `peers` are lost, because the path has the smaller `mtu`.
    PathMtu,
    /// Many packets of `traffic` between `server` and `peers` are lost.
    PathLoss,
    /// A port is not published, because another program on the server uses it.
    PortTaken,
    /// The server cannot rotate its WireGuard key.
    KeyRotationFailed,
    /// The agent cannot record the renewal of a volume's write lease.
    LeaseNotWritten,
    /// The agent cannot bring a volume into the role that the server has for it.
    VolumeFailed,
    /// The agent cannot save its assignment or the record of a pod.
    LedgerNotWritten,
    /// The agent has refused its latest assignment.
    AssignmentRejected,
    /// The agent cannot read the state of its pods from a runtime.
    RuntimeUnavailable,
    /// The agent cannot save or delete a key for secrets.
    SecretKeysNotSaved,
    /// The agent cannot listen on `port`, through which pods reach the Kubernetes API, because of `error`.
    RelayUnavailable,
    /// The agent cannot open the socket of a project's service discovery.
    DiscoveryUnavailable,
    /// The agent cannot listen for the requests that wake a sleeping job.
    WakeUnavailable,
    /// The server does not respond.
    ServerLost,
    /// The server's agent is silent, but its machine answers.
    AgentAway,
    /// The server is up, but so short of a resource that its programs are late, as `shortage` says.
    ServerOverloaded,
    /// An instance of `workload` on `server` works, but is short of a resource, as `shortage` says. The fact `cpu_limit` is
    /// present if its own limit is the cause.
    Overloaded,
    /// An instance crashes or fails its checks, or a task has failed.
    Failing,
    /// An instance has no working server.
    Unplaced,
    /// The job's last upgrade failed.
    RolledBack,
    /// An instance or an upgrade waits for another object, or a standalone container for its lost server.
    Blocked,
    /// A site's web server on `server` runs, but a request to it has the `outcome` of a failure.
    WebServerFails,
    /// Roost's request for the page `path` of a site has the `outcome` of a failure.
    PageFails,
    /// A request straight to one `backend` of a site has the `outcome` of a failure.
    BackendFails,
    /// The visitors of a site have left `count` of its last `total` requests after waiting for an answer.
    RequestsAbandoned,
    /// A site has answered `count` of its last `total` requests with a 5xx status.
    RequestsFail,
    /// The data on `server` and the cluster's record of it disagree.
    DataConflict,
    /// The volume's server does not say what state the volume has.
    VolumeUnreachable,
    /// The volume's last scheduled snapshot failed.
    SnapshotFailed,
    /// Background work on a volume fails, such as a move. `reason` is the reason of its event.
    VolumeTaskFailed,
    /// The first copy of a volume to `server` is not complete.
    CopyIncomplete,
    /// The copy of a volume on `server` has an `age` that is too high for the permitted loss `rpo`.
    CopyTooOld,
    /// Too few servers are up for a volume's number of `copies`.
    TooFewCopies,
    /// The volumes that are mounted together cannot fail over together.
    FailoverImpossible,
    /// The directory `path` of a share or pool on `server` is not served, because of `fault`.
    PartDown,
    /// A share or pool cannot be used on `server`, because of `error`.
    MountFailed,
    /// A share or pool has used `percent` of its space, which is nearly all.
    StorageFull,
    /// A share or pool has no space for a write on `server`. `place` is a part's directory, or the mount.
    StorageNoSpace,
    /// A part of a pool is served on `peer`, but `server` cannot connect to its `port`.
    PartUnreachable,
    /// A pool has `count` files whose copies disagree.
    SplitBrain,
    /// A pool has `count` chunks without any copy.
    ChunksLost,
    /// A pool has too few servers for its number of `replicas`.
    TooFewReplicas,
    /// A code of a later release, or a problem that an older agent reports only as a sentence.
    #[serde(other)]
    Unknown,
}

impl ProblemCode {
    /// Returns the fixed start of a problem's sentence, which every caller may read. The description follows it.
    pub(super) const fn heading(self) -> &'static str {
        match self {
            Self::DiskNearlyFull => "the disk of this server is nearly full: ",
            Self::DiskReserveFailed => "cannot reserve space on the disk: ",
            Self::DiskFailing => "the disk of this server cannot be written: ",
            Self::NetworkFailed => "network: ",
            Self::KeyRotationFailed => "key rotation: ",
            Self::LeaseNotWritten => "cannot write the lease of a volume: ",
            _ => "",
        }
    }

    /// Returns the description, with `{name}` for each fact. It is empty if the code's problems always have a detail instead.
    pub(super) const fn template(self) -> &'static str {
        match self {
            Self::DiskNearlyFull => "less than {space} or {files} files are left",
            Self::DiskFailing => "{fault}",
            Self::StrayContainers => "has containers that the recovered store does not know, see: roost cluster strays",
            Self::PathBlocked => {
                "containers on {server} do not reach those on {peers}: let {traffic} through between these servers, both ways"
            }
            Self::PathMtu => {
                "large packets between {server} and {peers} are lost, because the path has an MTU of {mtu}: raise it, or give \
                 the interfaces of all servers that MTU"
            }
            Self::PathLoss => "the network between {server} and {peers} has packet loss, for {traffic}",
            Self::ServerLost => "the server does not respond",
            Self::AgentAway => "the server's agent is silent",
            Self::ServerOverloaded => "the server is overloaded: {shortage}",
            Self::Overloaded => "{workload} is overloaded on {server}: {shortage}",
            Self::DataConflict => "its data on {server} and the cluster's record disagree",
            Self::VolumeUnwritable => "volume {volume} on {server} cannot be written: {fault}",
            Self::DataUnwritable => "its data cannot be written",
            Self::StorageUnwritable => "{place} on {server} cannot be written: {fault}",
            Self::DatabaseUnwritable => "its primary cannot commit: {fault}",
            Self::AddressSplit => "several servers hold {address}: let VRRP (IP protocol 112) pass between {servers}",
            Self::CommitNotDeployed => "commit {commit} of {branch} is not deployed: {error}",
            Self::UpdateFailed => "it keeps its outdated image: {error}",
            Self::ScheduleBehind => "no run starts, because {run} has not ended after {age}",
            Self::TokenExpiring => "it has the role {role}, and expires at {expires}",
            Self::TokenExpired => "it has the role {role}, and expired at {expires}",
            Self::DeliveryFailed => "its messages are not delivered: {error}",
            Self::RelayUnavailable => "pods cannot reach the Kubernetes API through port {port}: {error}",
            Self::Failing => "it fails",
            Self::Unplaced => "it has no working server",
            Self::RolledBack => "its last upgrade failed",
            Self::Blocked => "it waits for another object",
            Self::WebServerFails => "its web server on {server} {outcome}",
            Self::PageFails => "its page {path} {outcome}",
            Self::BackendFails => "{backend} {outcome}",
            Self::RequestsAbandoned => "its visitors gave up waiting for {count} of the last {total} requests",
            Self::RequestsFail => "{count} of its last {total} responses had a 5xx status",
            Self::CopyIncomplete => "the first copy to {server} is not complete yet",
            Self::CopyTooOld => "the copy on {server} is {age} old, too old for a loss of {rpo}",
            Self::TooFewCopies => "too few servers are up for {copies} copies",
            Self::PartDown => "{server}:{path}: {fault}",
            Self::MountFailed => "the mount on {server}: {error}",
            Self::StorageFull => "it is {percent}% full",
            Self::StorageNoSpace => "{place} on {server} has no space left",
            Self::PartUnreachable => "{server} cannot connect to {peer}: let TCP port {port} through",
            Self::SplitBrain => "files in split brain: {count}",
            Self::ChunksLost => "chunks without any copy: {count}",
            Self::TooFewReplicas => "it has too few servers for {replicas} replicas",
            Self::Unknown => "a problem that this version of Roost does not know",
            Self::DiskReserveFailed | Self::HostFirewall | Self::NetworkFailed | Self::NetworkDegraded | Self::PortTaken => "",
            Self::KeyRotationFailed | Self::LeaseNotWritten | Self::LedgerNotWritten | Self::AssignmentRejected => "",
            Self::RuntimeUnavailable | Self::SecretKeysNotSaved | Self::DiscoveryUnavailable | Self::WakeUnavailable => "",
            Self::VolumeFailed | Self::VolumeUnreachable | Self::SnapshotFailed | Self::VolumeTaskFailed => "",
            Self::PollFailed | Self::FailoverImpossible => "",
        }
    }

    /// Returns whether the facts describe only the server, and so can never name or address a project's objects.
    pub(super) const fn is_public(self) -> bool {
        matches!(
            self,
            Self::DiskNearlyFull
                | Self::DiskReserveFailed
                | Self::DiskFailing
                | Self::HostFirewall
                | Self::StrayContainers
                | Self::PathBlocked
                | Self::PathMtu
                | Self::PathLoss
                | Self::ServerLost
                | Self::AgentAway
                | Self::ServerOverloaded
        )
    }

    /// Returns the command to run next, if it is the same for all problems with the code.
    pub(super) const fn remedy(self) -> Option<&'static str> {
        match self {
            Self::DiskNearlyFull => Some("roost image prune --dry-run"),
            Self::StrayContainers => Some("roost cluster strays"),
            Self::DataConflict => Some("roost cluster conflicts"),
            _ => None,
        }
    }
}
