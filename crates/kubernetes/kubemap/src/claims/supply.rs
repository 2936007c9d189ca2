//! Decides where a new claim gets its volume from, and which PersistentVolumes match it.

use api::object::{ObjectKind, ObjectRef};
use kubeobject::Kind;
use plan::storage::inventory::holders;
use serde_json::Value;

use super::{Backing, Claim, PersistentVolume};
use crate::compile::read::text;
use crate::document::CLASS;
use crate::snapshot::{Snapshot, Stored};

/// The classes that common distributions have for their default storage.
const COMMON_CLASSES: [&str; 5] = [CLASS, "default", "standard", "local-path", "hostpath"];
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";
const DEFAULT_MARKS: [&str; 2] =
    ["storageclass.kubernetes.io/is-default-class", "storageclass.beta.kubernetes.io/is-default-class"];

/// Where a claim gets its volume from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Supply {
    /// Roost creates one on a server's disk.
    Server,
    /// The same, unless a StorageClass or a PersistentVolume of the claim's class follows shortly.
    UnknownClass,
    /// Roost creates one in the share or pool with this name.
    Pool(String),
    /// The claim waits for a PersistentVolume.
    Existing,
}

/// Returns the name of the newest stored StorageClass that is marked as the default.
pub fn default_class(snapshot: Snapshot<'_>) -> Option<&str> {
    let is_default = |class: &Stored<'_>| DEFAULT_MARKS.iter().any(|key| class.metadata()["annotations"][key] == "true");
    snapshot
        .manifests(Kind::StorageClass)
        .filter(is_default)
        .max_by_key(|class| class.record.created)
        .map(|class| class.manifest.name())
}

/// Returns the name of a claim's class, and that StorageClass if it is stored.
pub(super) fn class_of<'a>(snapshot: Snapshot<'a>, spec: &'a Value) -> (&'a str, &'a Value) {
    let name = spec["storageClassName"].as_str().or_else(|| default_class(snapshot)).unwrap_or(CLASS);
    (name, snapshot.manifest(Kind::StorageClass, name).map_or(&Value::Null, |class| &class.manifest.document))
}

/// Whether the class of a claim with this spec keeps the data of deleted claims.
pub fn class_retains(snapshot: Snapshot<'_>, spec: &Value) -> bool {
    class_of(snapshot, spec).1["reclaimPolicy"] == "Retain"
}

/// Returns the supply for a claim with this name and spec.
pub fn supply(snapshot: Snapshot<'_>, name: &str, spec: &Value) -> Supply {
    let (class_name, class) = class_of(snapshot, spec);
    let is_unknown = class.is_null() && !COMMON_CLASSES.contains(&class_name);
    let source =
        ["pool", "share"].iter().find_map(|key| class["parameters"][key].as_str().filter(|_| class["provisioner"] == CLASS));
    let needs_existing = !text(&spec["volumeName"]).is_empty()
        || !spec["selector"].is_null()
        || class_name.is_empty()
        || class["provisioner"] == NO_PROVISIONER
        || (is_unknown && PersistentVolume::all(snapshot).any(|volume| volume.class() == class_name))
        || !candidates(snapshot, name, spec).is_empty();
    match source {
        _ if needs_existing => Supply::Existing,
        Some(source) => Supply::Pool(source.to_owned()),
        None if is_unknown => Supply::UnknownClass,
        None => Supply::Server,
    }
}

/// Returns the PersistentVolumes that a claim can be bound to. One that is reserved for it excludes the others.
pub(super) fn candidates<'a>(snapshot: Snapshot<'a>, name: &str, spec: &Value) -> Vec<PersistentVolume<'a>> {
    let (wanted, class) = (text(&spec["volumeName"]), class_of(snapshot, spec).0);
    let usable = PersistentVolume::all(snapshot).filter(|volume| {
        (wanted.is_empty() || volume.name() == wanted)
            && volume.satisfies(spec)
            && !volume.is_terminating()
            && can_mount(snapshot, *volume)
    });
    let (reserved, mut others): (Vec<_>, Vec<_>) = usable.partition(|volume| volume.is_reserved_for(snapshot.namespace, name));
    let has_class =
        |volume: &PersistentVolume<'_>| volume.class() == class || (!wanted.is_empty() && spec["storageClassName"].is_null());
    others.retain(|volume| volume.is_free() && has_class(volume) && (!wanted.is_empty() || volume.is_selected_by(spec)));
    if reserved.is_empty() { others } else { reserved }
}

/// Whether a claim of this namespace can have the data. One of Roost's volumes cannot change its project.
fn can_mount(snapshot: Snapshot<'_>, volume: PersistentVolume<'_>) -> bool {
    match volume.backing() {
        Backing::Directory(_) => true,
        Backing::Volume(name) => {
            let record = snapshot.state.volumes.get(&name);
            snapshot.project.owns(&name)
                && record.map_or_else(|| is_slot_volume(snapshot, &name), |record| !record.deleting)
                && snapshot.metadata(&ObjectRef::new(ObjectKind::Volume, &name)).is_none_or(|own| own.owner.is_none())
                && Claim::all(snapshot).all(|claim| claim.volume != name || !claim.is_bound)
        }
        Backing::Unknown => false,
    }
}

fn is_slot_volume(snapshot: Snapshot<'_>, name: &str) -> bool {
    api::volume::anonymous::Slot::from_volume_name(name).is_some() && !holders(snapshot.state, name).is_empty()
}
