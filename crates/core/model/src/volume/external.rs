//! Volumes whose data is in a directory that Roost does not own. Roost mounts such a directory, and never deletes or moves it.

use crate::{
    Name, Result,
    object::LabelSelector,
    project::{PROJECT_NAME_MAX, ProjectId, fitting_name, local_name},
    reader::content,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The entry in `ServerFacts::features` of a server that can mount an [`ExternalDirectory`].
pub const EXTERNAL_VOLUMES: &str = "external volumes";

/// A directory on the servers, or an export of an NFS server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ExternalDirectory {
    /// The host name or address of the NFS server. Without one, the directory is on the server that mounts it.
    pub nfs_server: Option<String>,
    /// The absolute path.
    #[serde(serialize_with = "content::user_text")]
    pub path: String,
    /// The options of an NFS mount.
    pub options: Vec<String>,
    /// Whether a missing directory is created.
    pub create: bool,
    /// Whether a pod's volume group is given access to the files.
    pub grants_group: bool,
    /// The selectors of which a server must match one. An empty list allows every server.
    pub selectors: Vec<LabelSelector>,
    /// Whether each server has different files at the path, so that the volume stays on the server of its first instance.
    pub is_pinned: bool,
}

/// Returns the name under which agents mount the directory of a volume. It ends with a hash, unlike those of shares.
pub fn source_name(volume: &str) -> Result<Name> {
    fitting_name(&format!("external.{}", local_name(volume)), PROJECT_NAME_MAX)?.stored(ProjectId::of(volume))
}
