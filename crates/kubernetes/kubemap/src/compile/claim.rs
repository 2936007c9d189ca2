//! Compiles a PersistentVolumeClaim to a volume.
//!
//! The volume has the requested size. The manager chooses its driver, and decides whether that size is a limit.

use api::Bytes;
use api::volume::{Storage, request::NewVolume};
use kubeobject::Failure;

use super::output::{Compiled, Input};
use super::read::millis;
use crate::names;

pub(super) fn compile(input: &Input<'_>, compiled: &mut Compiled) -> Result<(), Failure> {
    let size = millis(&input.document["spec"]["resources"]["requests"]["storage"]).map(|amount| Bytes(amount.div_ceil(1000)));
    let storage = Storage { size, ..Storage::default() };
    let name = names::object(input.name).map_err(|error| input.refuse("metadata.name", error.message))?;
    compiled.volume = Some(NewVolume { name: name.to_string(), storage, ..NewVolume::default() });
    Ok(())
}

/// Warns of a PersistentVolume that no claim can be bound to.
pub(super) fn check_volume(input: &Input<'_>, compiled: &mut Compiled) {
    let spec = &input.document["spec"];
    if ["hostPath", "local", "nfs"].iter().all(|source| spec[source].is_null()) && spec["csi"]["driver"] != "roost" {
        compiled
            .warnings
            .push("spec: Roost mounts only hostPath, local and nfs, so a claim for this volume stays pending.".to_owned());
    }
}

/// Refuses a StorageClass that asks for encrypted volumes, as those of several drivers can.
pub(super) fn check_class(input: &Input<'_>) -> Result<(), Failure> {
    let parameters = super::read::text_map(&input.document["parameters"]);
    let asks = |key: &str, value: &str| {
        let key = key.to_ascii_lowercase();
        (key.contains("encrypt") || key.contains("kms")) && !matches!(value, "" | "false")
    };
    match parameters.iter().find(|(key, value)| asks(key, value)) {
        Some((key, _)) => Err(input
            .refuse(format!("parameters.{key}"), "Roost does not encrypt volumes: encrypt the servers' disks, and remove this")),
        None => Ok(()),
    }
}
