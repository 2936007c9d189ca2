//! Reads stored PersistentVolumes.

use api::object::{LabelSelector, Uid};
use api::volume::external::ExternalDirectory;
use kubeobject::Kind;
use serde_json::{Value, json};

use super::deletion_time;
use crate::compile::pod::placement::node_term;
use crate::compile::read::{absolute, flag, given, items, millis, selector, text, text_map, texts};
use crate::document::CLASS;
use crate::snapshot::{Snapshot, Stored};

/// A stored PersistentVolume.
#[derive(Clone, Copy)]
pub struct PersistentVolume<'a> {
    snapshot: Snapshot<'a>,
    stored: Stored<'a>,
}

/// Where the data of a PersistentVolume is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Backing {
    /// In the volume with this stored name.
    Volume(String),
    Directory(ExternalDirectory),
    /// Roost cannot mount it, or its namespace no longer exists.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Available,
    Bound,
    /// Its claim has been deleted.
    Released,
}

/// Returns the `claimRef` for a claim.
pub fn reference(namespace: &str, name: &str, uid: Uid) -> Value {
    json!({"apiVersion": "v1", "kind": Kind::PersistentVolumeClaim.as_str(), "namespace": namespace, "name": name, "uid": uid})
}

impl<'a> PersistentVolume<'a> {
    pub(crate) const fn of(snapshot: Snapshot<'a>, stored: Stored<'a>) -> Self {
        Self { snapshot, stored }
    }

    pub fn all(snapshot: Snapshot<'a>) -> impl Iterator<Item = Self> {
        snapshot.manifests(Kind::PersistentVolume).map(move |stored| Self::of(snapshot, stored))
    }

    pub fn find(snapshot: Snapshot<'a>, name: &str) -> Option<Self> {
        snapshot.manifest(Kind::PersistentVolume, name).map(|stored| Self::of(snapshot, stored))
    }

    /// Finds the PersistentVolume that has the volume with this stored name.
    pub fn with_volume(snapshot: Snapshot<'a>, volume: &str) -> Option<Self> {
        Self::all(snapshot).find(|one| one.volume().is_some_and(|own| own == volume))
    }

    pub fn name(self) -> &'a str {
        self.stored.manifest.name()
    }

    pub fn is_terminating(self) -> bool {
        deletion_time(self.snapshot.state, &self.stored.object()).is_some()
    }

    /// Whether the data outlives the claim.
    pub fn is_retained(self) -> bool {
        !matches!(text(&self.stored.spec()["persistentVolumeReclaimPolicy"]), "Delete" | "Recycle")
    }

    pub(super) fn class(self) -> &'a str {
        let annotation = &self.stored.metadata()["annotations"]["volume.beta.kubernetes.io/storage-class"];
        annotation.as_str().unwrap_or(text(&self.stored.spec()["storageClassName"]))
    }

    pub(super) fn capacity(self) -> u64 {
        millis(&self.stored.spec()["capacity"]["storage"]).unwrap_or(0)
    }

    pub fn phase(self) -> Phase {
        let reference = &self.stored.spec()["claimRef"];
        if text(&reference["uid"]).is_empty() {
            return Phase::Available;
        }
        let there = self.snapshot.in_namespace(text(&reference["namespace"]));
        let claim =
            there.and_then(|there| Some(there.manifest(Kind::PersistentVolumeClaim, text(&reference["name"]))?.identity(there)));
        if claim.is_some_and(|claim| reference["uid"] == claim.uid.to_string()) { Phase::Bound } else { Phase::Released }
    }

    /// Whether its `claimRef` names this claim, and not an earlier one of the same name.
    pub(super) fn is_reserved_for(self, namespace: &str, claim: &str) -> bool {
        let reference = &self.stored.spec()["claimRef"];
        reference["namespace"] == namespace && reference["name"] == claim && self.phase() != Phase::Released
    }

    pub(super) fn is_free(self) -> bool {
        text(&self.stored.spec()["claimRef"]["name"]).is_empty()
    }

    /// Whether it has the size and the access modes that a claim asks for.
    pub(super) fn satisfies(self, claim: &Value) -> bool {
        let modes = texts(&self.stored.spec()["accessModes"]);
        self.capacity() >= millis(&claim["resources"]["requests"]["storage"]).unwrap_or(0)
            && texts(&claim["accessModes"]).iter().all(|mode| modes.contains(mode))
    }

    pub(super) fn is_selected_by(self, claim: &Value) -> bool {
        claim.get("selector").is_none_or(|own| selector(own).matches(&text_map(&self.stored.metadata()["labels"])))
    }

    fn volume(self) -> Option<String> {
        let driver = Some(&self.stored.spec()["csi"]).filter(|csi| csi["driver"] == CLASS)?;
        let (namespace, volume) = text(&driver["volumeHandle"]).split_once('/')?;
        self.snapshot.in_namespace(namespace)?.project.qualify(volume).ok()
    }

    pub fn backing(self) -> Backing {
        let spec = self.stored.spec();
        let terms = items(&spec["nodeAffinity"]["required"]["nodeSelectorTerms"]);
        let selectors: Vec<LabelSelector> = terms.map(node_term).collect();
        // Only an administrator who mounts the same files on every server offers a host's directory to many nodes.
        let is_pinned = texts(&spec["accessModes"]).iter().all(|mode| !mode.ends_with("Many"));
        let at = |source: &Value| ExternalDirectory {
            path: absolute(text(&source["path"])),
            selectors,
            is_pinned,
            ..Default::default()
        };
        let host_type = text(&spec["hostPath"]["type"]);
        Backing::Directory(if spec["volumeMode"] == "Block" {
            return Backing::Unknown;
        } else if let Some(local) = spec.get("local") {
            ExternalDirectory { grants_group: true, ..at(local) }
        } else if let Some(host) = spec.get("hostPath").filter(|_| matches!(host_type, "" | "Directory" | "DirectoryOrCreate")) {
            ExternalDirectory { create: host_type != "Directory", ..at(host) }
        } else if let Some(nfs) = spec.get("nfs") {
            let options = texts(&spec["mountOptions"]).into_iter().chain(flag(&nfs["readOnly"]).then(|| "ro".to_owned()));
            ExternalDirectory { nfs_server: given(&nfs["server"]), options: options.collect(), is_pinned: false, ..at(nfs) }
        } else {
            return self.volume().map_or(Backing::Unknown, Backing::Volume);
        })
    }
}
