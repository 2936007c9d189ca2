//! Stores a derived claim or PersistentVolume, so that it can be changed or can outlive what it was derived from.

use super::{claim_id, snapshot, volume_id};
use crate::kubernetes::manifests::stored::{ManifestId, take};
use api::{Error, Result, project::local_name, resource::Manifest};
use cluster::Transaction;
use kubemap::{
    claims::{Binding, Claim},
    status::{self, FormerIdentity},
};
use kubeobject::Kind;
use serde_json::Value;
use std::sync::Arc;

/// Stages a document with this identity. It has been validated as a part of another object.
pub(super) fn stage_as(txn: &mut Transaction, id: &ManifestId, identity: FormerIdentity, mut document: Value) -> Result<()> {
    for key in ["uid", "creationTimestamp"] {
        take(&mut document, "/metadata", key);
    }
    let document = Arc::new(document);
    id.stage(txn, Manifest { document, ..Manifest::default() })?;
    txn.edit_metadata(&id.object(), |metadata| identity.mark(metadata))
}

/// Stages the manifest of a derived claim or PersistentVolume. Does nothing for any other object.
pub fn stage_stored(txn: &mut Transaction, id: &ManifestId) -> Result<()> {
    let state = txn.state();
    match id.kind {
        _ if id.stored(&state).is_some() => Ok(()),
        Kind::PersistentVolumeClaim => {
            let Some((identity, document, volume)) = status::claim_to_store(id.snapshot(&state), &id.name) else { return Ok(()) };
            stage_as(txn, id, identity, document)?;
            let binding = Binding { volume: local_name(&volume).to_owned(), persistent_volume: None };
            txn.edit_metadata(&id.object(), |metadata| binding.mark(metadata))
        }
        Kind::PersistentVolume => stage_volume(txn, |name, _| name == id.name),
        _ => Ok(()),
    }
}

/// Stages the derived PersistentVolume that `is_meant` accepts by its name and its volume, together with its claim.
pub fn stage_volume(txn: &mut Transaction, is_meant: impl Fn(&str, &str) -> bool) -> Result<()> {
    let state = txn.state();
    let Some((identity, document)) = status::volume_to_store(snapshot(&state, Default::default()), is_meant) else {
        return Ok(());
    };
    let text = |pointer: &str| document.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
    let project = state.projects.id_of(text("/spec/claimRef/namespace")).unwrap_or_default();
    let (claim, volume) = (claim_id(project, text("/spec/claimRef/name"))?, volume_id(text("/metadata/name"))?);
    stage_stored(txn, &claim)?;
    let state = txn.state();
    let found = Claim::find(claim.snapshot(&state), &claim.name).ok_or_else(|| Error::conflict("its claim has been deleted"))?;
    let binding = Binding { volume: local_name(&found.volume).to_owned(), persistent_volume: Some(volume.name.clone()) };
    txn.edit_metadata(&claim.object(), |metadata| binding.mark(metadata))?;
    stage_as(txn, &volume, identity, document)
}
