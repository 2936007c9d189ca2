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
