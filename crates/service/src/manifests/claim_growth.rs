//! Enlarges the claims that are derived from the claim templates of StatefulSets.

use super::{
    Manifests, Outcome,
    delete::slot_volume,
    errors::{derived, failure},
    stored::{ManifestId, take},
    write::rfc3339,
};
use admit::{Actor, volume::settings::RESIZE_MIN};
use api::{Bytes, volume::request::VolumeSettings};
use kubeobject::{
    Failure, quantity,
    write::{Write, Written},
};
use serde_json::Value;

fn requested_size(claim: &Value) -> Option<Bytes> {
    let bytes = u64::try_from(quantity::millis(&claim["spec"]["resources"]["requests"]["storage"])? / 1000).ok()?;
    bytes.checked_next_multiple_of(1 << 20).map(Bytes)
}

impl Manifests {
    /// Applies a write to a derived claim whose volume has a size limit. Returns `None` for any other claim.
    pub(super) async fn grow_template_claim(
        &self,
        actor: &Actor,
        write: &Write,
        dry_run: bool,
    ) -> Result<Option<Outcome>, Failure> {
        let Some(name) = write.name.as_deref() else { return Ok(None) };
        let (state, id) =
            (self.cluster.state(), ManifestId::new(actor.scope.project(), write.resource.kind, name).map_err(failure)?);
        let Some(volume) = slot_volume(&state, &id).filter(|_| id.stored(&state).is_none()) else { return Ok(None) };
        let (Some(limit), Some(mut current)) = (plan::quota::slot_volume_size(&state, &volume), id.rendered(&state)) else {
            return Ok(None);
        };
        take(&mut current, "", "status");
        let named = Write { namespace: Some(id.snapshot(&state).namespace.to_owned()), ..write.clone() };
        let Written { document, warnings } = named.apply(Some(&current), &rfc3339(cluster::clock::now()))?;
        // Nothing stores the metadata of a derived claim.
        let keeps_metadata =
            ["labels", "annotations"].into_iter().all(|key| document["metadata"][key] == current["metadata"][key]);
        let size = requested_size(&document).filter(|size| keeps_metadata && Some(*size) >= requested_size(&current));
        let size = size.ok_or_else(|| derived(id.kind, &id.name))?;
        if size > limit {
            let settings = VolumeSettings { size: Some(size.max(RESIZE_MIN)), ..VolumeSettings::default() };
            self.volumes.set(actor, &volume, &settings, dry_run).await.map_err(failure)?;
        }
        Ok(Some(Outcome { document, warnings, created: false }))
    }
}
