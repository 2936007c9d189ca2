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

/// Returns the path in a restic snapshot of a container's own files, which are those outside its image and volumes.
pub fn container(name: &str) -> String {
    format!("containers/{name}")
}

/// Returns the snapshot path, below [`container`], of the data that the runtime keeps under `label` for the pod's container
/// `member`.
pub fn own_files(name: &str, member: &Name, label: &str) -> String {
    format!("{}/{member}/{}", container(name), label.replace(' ', "-"))
}

/// Returns the path of an image's OCI archive in a restic snapshot.
pub fn image(digest: &str) -> String {
    format!("images/{}.tar", digest.replace([':', '/'], "-"))
}

/// Returns the name of the volume that an item holds, if it holds one.
pub fn volume_of(item: &str) -> Option<&str> {
    item.strip_prefix(&volume(""))
}

/// Describes an item of [`Contents::skipped`] for the user, as in `volume data`.
pub fn describe(item: &str) -> String {
    match volume_of(item) {
        Some(name) => format!("volume {name}"),
        None => format!("container {}", item.strip_prefix(&container("")).unwrap_or(item)),
    }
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
    /// The creation time of each volume's record in the cluster's store, by volume name. Volumes without a record are omitted.
    pub records: BTreeMap<String, Timestamp>,
    /// The name of the image that wrote each volume, by volume name. It lists only images that Roost built from packages.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub built_images: BTreeMap<String, String>,
    /// Whether the snapshot contains the manager's state ([`STATE`]). In every Roost release, the last snapshot of a cluster
    /// backup does.
    pub has_state: bool,
    /// Warnings about data that the saved object needs but the restore point lacks. Only a backup run's last snapshot has them.
    pub omitted: Vec<String>,
    /// The items ([`volume`] or [`container`]) that the server should have saved, and could not.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub skipped: BTreeSet<String>,
}

impl Contents {
    /// Takes an item that could not be copied out of the table, and records it as skipped.
    pub fn skip(&mut self, item: &str) {
        if let Some(name) = volume_of(item) {
            self.volumes.remove(name);
            self.records.remove(name);
            self.built_images.remove(name);
        }
        self.workloads.retain(|workload| container(&workload.name) != item);
        self.skipped.insert(item.to_owned());
    }

    /// Whether the snapshot has a volume or a container's own files.
    pub fn has_data(&self) -> bool {
        !self.volumes.is_empty() || self.workloads.iter().any(|workload| workload.spec.is_some())
    }
}

/// An instance at the time of the backup.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Workload {
    /// The instance's display name, such as `blog` or `web/3`.
    pub name: String,
    pub id: InstanceId,
    /// The pod template that the instance ran.
    pub template: Arc<PodTemplate>,
    /// The container's spec, if its files outside the image and volumes were saved too.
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

/// The state needed to restore a manager. In a backup of one container or job, it has only the store entries of that container or
/// job, encrypted with a separate key, and no CA.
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
