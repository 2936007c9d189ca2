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
    /// Another program's firewall rules drop traffic that Roost needs.
    HostFirewall,
    /// The server has containers that the recovered store does not know.
    StrayContainers,
    /// The agent cannot apply the server's links, routes or firewall rules.
    NetworkFailed,
    /// A part of the network does not work, such as encryption, BGP or the protection against spoofing.
    NetworkDegraded,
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
            Self::HostFirewall => PUBLIC,
            Self::StrayContainers => Definition {
                template: "has containers that the recovered store does not know, see: roost cluster strays",
                remedy: Some("roost cluster strays"),
                ..PUBLIC
            },
            Self::NetworkFailed => Definition { heading: "network: ", ..RESTRICTED },
            Self::KeyRotationFailed => Definition { heading: "key rotation: ", ..RESTRICTED },
            Self::LeaseNotWritten => Definition { heading: "cannot write the lease of a volume: ", ..RESTRICTED },
            Self::RelayUnavailable => {
                Definition { template: "pods cannot reach the Kubernetes API through port {port}: {error}", ..RESTRICTED }
            }
            Self::NetworkDegraded
            | Self::PortTaken
            | Self::VolumeFailed
            | Self::LedgerNotWritten
            | Self::AssignmentRejected
            | Self::RuntimeUnavailable
            | Self::SecretKeysNotSaved
            | Self::DiscoveryUnavailable
            | Self::WakeUnavailable => RESTRICTED,
            Self::Unknown => Definition { template: "a problem that this version of Roost does not know", ..RESTRICTED },
        }
    }
}
