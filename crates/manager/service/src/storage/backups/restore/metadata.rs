//! The labels and annotations of a restored object. The rest of its metadata is new, because it is a new object.

use super::source::Source;
use api::{
    Result,
    object::{ObjectMeta, ObjectRef},
};
use cluster::Transaction;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The labels and annotations that an object had when it was saved. A restore point of format 1 has none.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct SavedMetadata {
    labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
}

impl SavedMetadata {
    pub fn read(source: &Source, object: &ObjectRef) -> Self {
        let saved = source.definitions.state.metadata.get(&object.path());
        saved.map(|saved| Self { labels: saved.labels.clone(), annotations: saved.annotations.clone() }).unwrap_or_default()
    }

    /// Gives a staged object the saved labels and annotations. It also inherits the owner and the other labels and annotations of
    /// the object that it replaces.
    pub fn stage(&self, txn: &mut Transaction, object: &ObjectRef, replaced: Option<&ObjectMeta>) -> Result<()> {
        txn.edit_metadata(object, |metadata| {
            if let Some(ObjectMeta { labels, annotations, owner, .. }) = replaced.cloned() {
                (metadata.labels, metadata.annotations, metadata.owner) = (labels, annotations, owner);
            }
            metadata.labels.extend(self.labels.clone());
            metadata.annotations.extend(self.annotations.clone());
        })
    }
}
