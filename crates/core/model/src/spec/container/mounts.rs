//! The volumes and host directories that a container mounts.

use crate::{reader::content, spec::is_default};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A directory or volume inside the container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Mount {
    /// Absolute path on the server, or a volume's name: letters, digits and `._-`.
    pub source: String,
    /// Absolute path in the container.
    #[serde(serialize_with = "content::user_text")]
    pub target: String,
    /// Whether the mount is read-only.
    #[serde(default)]
    pub read_only: bool,
    /// Creates a missing source path as a directory, as Docker's `-v` does. Otherwise a missing path prevents the container from
    /// starting.
    #[serde(default, skip_serializing_if = "is_default")]
    pub create: bool,
    /// Mount only this path of the volume. It is created as a directory if it is missing.
    #[serde(default, skip_serializing_if = "is_default", serialize_with = "content::user_text")]
    pub subpath: Option<String>,
    /// Does not copy the image's files at the target into a new volume.
    #[serde(default, skip_serializing_if = "is_default")]
    pub no_copy: bool,
}

/// An anonymous volume of another container. It is copied at each start and mounted read-only. If the other container is a job's
/// instance, the data is in a named volume, and the manager replaces this entry with a mount of that volume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CopiedVolume {
    /// The other container: `db`, or `db/2`.
    pub from: String,
    /// Absolute path in both containers.
    pub path: String,
    /// Whether the volume is read-only if the manager mounts it instead of copying it. A copy is always read-only.
    #[serde(default)]
    pub read_only: bool,
}
