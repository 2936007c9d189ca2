//! Compiles a PersistentVolumeClaim to a volume.
//!
//! The volume is a directory on the server of the first pod that mounts it. It has no size, because a volume with a size needs
//! btrfs and takes all its space at once.

use api::volume::request::NewVolume;
use kubeobject::Failure;

use super::output::{Compiled, Input};
use crate::names;

pub(super) fn compile(input: &Input<'_>, compiled: &mut Compiled) -> Result<(), Failure> {
    let spec = &input.document["spec"];
    if spec["accessModes"].as_array().into_iter().flatten().any(|mode| mode == "ReadWriteMany" || mode == "ReadOnlyMany") {
        compiled.warnings.push("spec.accessModes: the volume is on one server, so all pods that mount it run there".to_owned());
    }
    let name = names::object(input.name).map_err(|error| input.refuse("metadata.name", error.message))?;
    compiled.volume = Some(NewVolume { name: name.to_string(), ..NewVolume::default() });
    Ok(())
}
