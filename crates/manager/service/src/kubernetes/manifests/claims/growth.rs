//! Enlarges the volume of a slot when its claim asks for more.

use crate::kubernetes::{
    errors::failure,
    manifests::{
        Manifests,
        stored::{ManifestId, take},
    },
};
use admit::{Actor, volume::settings::RESIZE_MIN};
use api::{Bytes, volume::request::VolumeSettings};
use kubemap::claims::Claim;
use kubeobject::{
    Failure, quantity,
    write::{Change, Write},
};
use serde_json::Value;

fn requested_size(claim: &Value) -> Option<Bytes> {
    let bytes = u64::try_from(quantity::millis(&claim["spec"]["resources"]["requests"]["storage"])? / 1000).ok()?;
    bytes.checked_next_multiple_of(1 << 20).map(Bytes)
}

impl Manifests {
    /// Enlarges the volume for a write to a claim, if that is the volume of a slot and has a size limit.
    pub(in crate::kubernetes::manifests) async fn grow_slot_claim(
        &self,
        actor: &Actor,
        write: &Write,
        dry_run: bool,
    ) -> Result<(), Failure> {
        let Some(name) = write.name.as_deref().filter(|_| !matches!(write.change, Change::Create(_))) else { return Ok(()) };
        let (state, id) =
            (self.cluster.state(), ManifestId::new(actor.scope.project(), write.resource.kind, name).map_err(failure)?);
        let Some(Claim { volume, .. }) = Claim::find(id.snapshot(&state), name).filter(Claim::has_slot_volume) else {
            return Ok(());
        };
        let (Some(limit), Some(mut current)) = (plan::quota::slot_volume_size(&state, &volume), id.rendered(&state)) else {
            return Ok(());
        };
        take(&mut current, "", "status");
        let document = id.written(&state, write.clone(), Some(&current))?.document;
        if let Some(size) = requested_size(&document).filter(|size| *size > limit) {
            let settings = VolumeSettings { size: Some(size.max(RESIZE_MIN)), ..VolumeSettings::default() };
            self.volumes.set(actor, &volume, &settings, dry_run).await.map_err(failure)?;
        }
        Ok(())
    }
}
