//! What one server's snapshot holds. This is a stored format: new fields need defaults.

use crate::{
    InstanceId, Name, Timestamp,
    spec::{ContainerSpec, PodTemplate},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The item that holds the [`ClusterState`]. An item is a path in the snapshot that is verified and restored as a whole.
pub const STATE: &str = "cluster/state.json";
/// The item that holds the server's key and certificate.
pub const IDENTITY: &str = "cluster/identity";

/// The item of a volume.
pub fn volume(name: &str) -> String {
    format!("volumes/{name}")
}

/// The item of a container's own files.
pub fn container(name: &str) -> String {
    format!("containers/{name}")
}

/// The place in that item of something that the runtime keeps for one container of the pod.
pub fn own_files(name: &str, member: &Name, label: &str) -> String {
    format!("{}/{member}/{}", container(name), label.replace(' ', "-"))
}

/// The item of an image, which is an OCI archive.
pub fn image(digest: &str) -> String {
    format!("images/{}.tar", digest.replace([':', '/'], "-"))
}

/// The table of contents.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Contents {
    /// Names of volumes.
    pub volumes: BTreeSet<String>,
    /// The instances whose data it holds.
    pub workloads: Vec<Workload>,
    /// Digests of images.
    pub images: BTreeSet<String>,
    /// When the record of each volume was created, for those that have one.
    pub records: BTreeMap<String, Timestamp>,
    /// It has the item [`STATE`]. The last snapshot of a cluster's backup has that in every release.
    pub has_state: bool,
    /// Warnings about what the subject needs and the restore point lacks. Only a run's last snapshot has them.
    pub omitted: Vec<String>,
}

/// An instance as it was.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Workload {
    /// `blog`, or `web/3`.
    pub name: String,
    /// Its id.
    pub id: InstanceId,
    /// What it ran.
    pub template: Arc<PodTemplate>,
    /// Its spec, if its own files were saved too.
    pub spec: Option<ContainerSpec>,
    /// What a proof tries in a copy of it, in order. Empty: no copy is started.
    pub checks: Vec<Check>,
}

/// One step of a proof.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Check {
    /// This command exits with 0.
    Command(Vec<String>),
    /// This port accepts a connection.
    Port(u16),
}

/// All that a manager needs. The backup of a container or job has only its own records here, under a key of its own, and no CA.
#[derive(Clone, Serialize, Deserialize)]
pub struct ManagerState {
    /// The store, at one revision.
    pub store: BTreeMap<String, String>,
    /// The keys of secrets, in the form of their file.
    pub keys: String,
    /// The CA's certificate.
    pub authority: String,
    /// The CA's key.
    pub authority_key: String,
}
