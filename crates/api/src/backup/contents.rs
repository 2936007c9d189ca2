//! The contents of one server's restic snapshot. This is a stored format, so new fields need defaults.

use crate::{
    InstanceId, Name, Timestamp,
    spec::{ContainerSpec, PodTemplate},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The item that holds the [`ManagerState`]. An item is a path in the snapshot that is verified and restored as a whole.
pub const STATE: &str = "cluster/state.json";
/// The item that holds the server's key and certificate.
pub const IDENTITY: &str = "cluster/identity";

/// Returns the path of a volume in a restic snapshot.
pub fn volume(name: &str) -> String {
    format!("volumes/{name}")
}

/// Returns the path of a container's own files in a restic snapshot.
pub fn container(name: &str) -> String {
    format!("containers/{name}")
}

/// Returns the path, below [`container`], of data that the runtime keeps for one container of the pod.
pub fn own_files(name: &str, member: &Name, label: &str) -> String {
    format!("{}/{member}/{}", container(name), label.replace(' ', "-"))
}

/// Returns the path of an image's OCI archive in a restic snapshot.
pub fn image(digest: &str) -> String {
    format!("images/{}.tar", digest.replace([':', '/'], "-"))
}

/// The table of contents of a restic snapshot.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Contents {
    /// Names of volumes.
    pub volumes: BTreeSet<String>,
    /// The instances whose data the snapshot contains.
    pub workloads: Vec<Workload>,
    /// Digests of images.
    pub images: BTreeSet<String>,
    /// When the record of each volume was created, for those that have one.
    pub records: BTreeMap<String, Timestamp>,
    /// Whether the snapshot has the item [`STATE`]. In every release, the last snapshot of a cluster backup has it.
    pub has_state: bool,
    /// Warnings about data that the subject needs but the restore point lacks. Only a run's last snapshot has them.
    pub omitted: Vec<String>,
}

/// An instance at the time of the backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Workload {
    /// The instance's display name, such as `blog` or `web/3`.
    pub name: String,
    pub id: InstanceId,
    /// The pod template that the instance ran.
    pub template: Arc<PodTemplate>,
    /// The container's spec, if its own files were saved too.
    pub spec: Option<ContainerSpec>,
    /// The checks that a test restore runs in a copy of the instance, in order. If empty, no copy is started.
    pub checks: Vec<Check>,
}

/// One check of a test restore (a proof).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Check {
    /// This command must exit with 0.
    Command(Vec<String>),
    /// This port must accept a connection.
    Port(u16),
}

/// The state needed to restore a manager. A backup of a container or job contains only its own records, encrypted with a separate
/// key, and no CA.
#[derive(Clone, Serialize, Deserialize)]
pub struct ManagerState {
    /// The store's keys and values at one revision.
    pub store: BTreeMap<String, String>,
    /// The keys that encrypt secrets, in the format of the key file.
    pub keys: String,
    /// The CA's certificate.
    pub authority: String,
    /// The CA's key.
    pub authority_key: String,
}
