//! The trash, in which a server keeps deleted data for a while. These are the types that the manager and the agents exchange.

use crate::{Bytes, InstanceId, Span, Timestamp, volume::Storage};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The route of the trash. An agent serves `POST /v1/trash:<verb>`.
pub const PATH: &str = "/v1/trash";
/// The request header whose value `true` makes every deletion of that request bypass the trash.
pub const BYPASS_HEADER: &str = "roost-no-trash";
/// The section of an assignment that has the server's [`Policy`]. It is absent while the policy is the default one.
pub const SECTION: &str = "trash";
/// How long entries are kept by default.
pub const DEFAULT_RETENTION: Span = Span::seconds(7 * 86_400);
/// The file in the agent's state directory that has the size of the trash in bytes.
pub const SIZE_FILE: &str = "trash-size";
/// The number of hexadecimal digits in an entry's id.
const ID_DIGITS: usize = 12;

/// Returns the path of this server's [`SIZE_FILE`].
pub fn size_file() -> std::path::PathBuf {
    [crate::path::STATE_DIR, "agent", SIZE_FILE].iter().collect()
}

/// Returns the id of an entry for a random number or a hash.
pub fn entry_id(number: u64) -> String {
    format!("{:0ID_DIGITS$x}", number & ((1 << (4 * ID_DIGITS)) - 1))
}

/// Whether a text has the form of an entry's id.
pub fn is_entry_id(text: &str) -> bool {
    text.len() == ID_DIGITS && text.bytes().all(|digit| digit.is_ascii_hexdigit())
}

/// What an entry of the trash contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TrashKind {
    /// A volume with its snapshots. The data of a managed database is a volume too.
    Volume,
    /// What a second server had of a volume: a copy, a replica's data or snapshots. It may lack the last writes.
    Copy,
    /// The files that a standalone container had written.
    Container,
    /// The files that a job's instance had written outside its volumes.
    Instance,
    /// The data of a volume from before a restore, a move or a fail-over. It is also a snapshot of that volume.
    Replaced,
    /// The dump of one database that was deleted from a database instance.
    Dump,
    /// The records of a pool and its volumes. The files stay in the pool's directories, also after the entry is gone.
    Pool,
}

impl TrashKind {
    /// The kinds that a server keeps. Only the store has the entry of a pool.
    pub const ALL: [Self; 6] = [Self::Volume, Self::Copy, Self::Container, Self::Instance, Self::Replaced, Self::Dump];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Volume => "volume",
            Self::Copy => "copy",
            Self::Container => "container",
            Self::Instance => "instance",
            Self::Replaced => "replaced",
            Self::Dump => "dump",
            Self::Pool => "pool",
        }
    }
}

/// One entry in a server's trash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub id: String,
    pub kind: TrashKind,
    /// The stored name of the volume or container. The other forms are `JOB/SLOT`, `VOLUME@SNAPSHOT` and `INSTANCE/DATABASE`.
    pub name: String,
    /// The instance that wrote the files.
    pub instance: Option<InstanceId>,
    pub deleted: Timestamp,
    pub expires: Timestamp,
    /// The space on disk, once the agent has measured it.
    pub size: Option<Bytes>,
}

/// What a server keeps in its trash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Policy {
    /// Whether deleted data goes to the trash. Turning it off does not affect the entries that exist.
    pub enabled: bool,
    pub retention: Span,
    /// The removed instances whose files must not be kept.
    pub discarded: BTreeSet<InstanceId>,
}

impl Default for Policy {
    fn default() -> Self {
        Self { enabled: true, retention: DEFAULT_RETENTION, discarded: BTreeSet::new() }
    }
}

/// The request for `destroy`, which removes a volume from a server. The response says whether the data is in the trash. An agent
/// of 0.2.0 ignores `entry` and answers with null.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveVolume {
    pub name: String,
    /// The volume's storage, which only a shared volume needs.
    pub storage: Storage,
    /// The id of the entry that gets the data. Without one, the data is deleted at once.
    #[serde(default)]
    pub entry: Option<String>,
}

/// Identifies an entry in a request to an agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryRef {
    pub id: String,
    /// The storage of a volume whose entry is in its share or pool.
    pub shared: Option<Storage>,
}

/// The request for `restore`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    pub entry: EntryRef,
    pub to: Destination,
}

/// Where an entry's data is restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Destination {
    /// A volume's data becomes the volume with this name.
    Volume(String),
    /// A container's files become those of this instance, which has never run.
    Instance(InstanceId),
    /// One directory of a container's files is copied to a new volume. The entry stays.
    Files { path: String, volume: String },
}
