//! The codes of problems, with the wording, the audience and the remedy of each.
//!
//! A new code needs a variant and an arm in `ProblemCode::definition`. Older releases read it as `Unknown`. A released code keeps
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

/// How the problems with one code are shown. Their sentence is the heading followed by the description.
pub(super) struct Definition {
    /// The fixed start of the sentence, which every caller may read.
    pub heading: &'static str,
    /// The description, with `{name}` for each fact. It is empty if the code's problems always have a detail instead.
    pub template: &'static str,
    /// Whether the facts describe only the server, and so can never name or address a project's objects.
    pub is_public: bool,
    /// The command to run next, if it is the same for all problems with the code.
    pub remedy: Option<&'static str>,
}

const RESTRICTED: Definition = Definition { heading: "", template: "", is_public: false, remedy: None };
const PUBLIC: Definition = Definition { is_public: true, ..RESTRICTED };

const fn restricted(template: &'static str) -> Definition {
    Definition { template, ..RESTRICTED }
}

impl ProblemCode {
    pub(super) const fn definition(self) -> Definition {
        match self {
            Self::DiskNearlyFull => Definition {
                heading: "the disk of this server is nearly full: ",
                template: "less than {space} or {files} files are left",
                remedy: Some("roost image prune --dry-run"),
                ..PUBLIC
            },
            Self::DiskReserveFailed => Definition { heading: "cannot reserve space on the disk: ", ..PUBLIC },
            Self::DiskFailing => {
                Definition { heading: "the disk of this server cannot be written: ", template: "{fault}", ..PUBLIC }
            }
            Self::VolumeUnwritable => restricted("volume {volume} on {server} cannot be written: {fault}"),
            Self::DataUnwritable => restricted("its data cannot be written"),
            Self::StorageUnwritable => restricted("{place} on {server} cannot be written: {fault}"),
            Self::DatabaseUnwritable => restricted("its primary cannot commit: {fault}"),
            Self::AddressSplit => restricted("several servers hold {address}: let VRRP (IP protocol 112) pass between {servers}"),
            Self::CommitNotDeployed => restricted("commit {commit} of {branch} is not deployed: {error}"),
            Self::PollFailed => RESTRICTED,
            Self::ScheduleBehind => restricted("no run starts, because {run} has not ended after {age}"),
            Self::TokenExpiring => restricted("it has the role {role}, and expires at {expires}"),
            Self::TokenExpired => restricted("it has the role {role}, and expired at {expires}"),
            Self::DeliveryFailed => restricted("its messages are not delivered: {error}"),
            Self::HostFirewall => PUBLIC,
            Self::StrayContainers => Definition {
                template: "has containers that the recovered store does not know, see: roost cluster strays",
                remedy: Some("roost cluster strays"),
                ..PUBLIC
            },
            Self::NetworkFailed => Definition { heading: "network: ", ..RESTRICTED },
            Self::PathBlocked => Definition {
                template: "containers on {server} do not reach those on {peers}: let {traffic} through between these servers, \
                           both ways",
                ..PUBLIC
            },
            Self::PathMtu => Definition {
                template: "large packets between {server} and {peers} are lost, because the path has an MTU of {mtu}: raise it, \
                           or give the interfaces of all servers that MTU",
                ..PUBLIC
            },
            Self::PathLoss => {
                Definition { template: "the network between {server} and {peers} has packet loss, for {traffic}", ..PUBLIC }
            }
            Self::KeyRotationFailed => Definition { heading: "key rotation: ", ..RESTRICTED },
            Self::LeaseNotWritten => Definition { heading: "cannot write the lease of a volume: ", ..RESTRICTED },
            Self::RelayUnavailable => restricted("pods cannot reach the Kubernetes API through port {port}: {error}"),
            Self::ServerLost => Definition { template: "the server does not respond", ..PUBLIC },
            Self::AgentAway => Definition { template: "the server's agent is silent", ..PUBLIC },
            Self::Failing => restricted("it fails"),
            Self::Unplaced => restricted("it has no working server"),
            Self::RolledBack => restricted("its last upgrade failed"),
            Self::Blocked => restricted("it waits for another object"),
            Self::WebServerFails => restricted("its web server on {server} {outcome}"),
            Self::PageFails => restricted("its page {path} {outcome}"),
            Self::BackendFails => restricted("{backend} {outcome}"),
            Self::RequestsAbandoned => restricted("its visitors gave up waiting for {count} of the last {total} requests"),
            Self::RequestsFail => restricted("{count} of its last {total} responses had a 5xx status"),
            Self::DataConflict => Definition {
                template: "its data on {server} and the cluster's record disagree",
                remedy: Some("roost cluster conflicts"),
                ..RESTRICTED
            },
            Self::CopyIncomplete => restricted("the first copy to {server} is not complete yet"),
            Self::CopyTooOld => restricted("the copy on {server} is {age} old, too old for a loss of {rpo}"),
            Self::TooFewCopies => restricted("too few servers are up for {copies} copies"),
            Self::PartDown => restricted("{server}:{path}: {fault}"),
            Self::MountFailed => restricted("the mount on {server}: {error}"),
            Self::StorageFull => restricted("it is {percent}% full"),
            Self::SplitBrain => restricted("files in split brain: {count}"),
            Self::ChunksLost => restricted("chunks without any copy: {count}"),
            Self::TooFewReplicas => restricted("it has too few servers for {replicas} replicas"),
            Self::NetworkDegraded
            | Self::PortTaken
            | Self::VolumeFailed
            | Self::LedgerNotWritten
            | Self::AssignmentRejected
            | Self::RuntimeUnavailable
            | Self::SecretKeysNotSaved
            | Self::DiscoveryUnavailable
            | Self::WakeUnavailable => RESTRICTED,
            Self::VolumeUnreachable | Self::SnapshotFailed | Self::VolumeTaskFailed | Self::FailoverImpossible => RESTRICTED,
            Self::Unknown => restricted("a problem that this version of Roost does not know"),
        }
    }
}
