//! The labels of services, secrets and configs. Those that Roost does not accept as its own are kept in an annotation.

use super::spec::Labels;
use crate::{
    identifier::NAME_ANNOTATION,
    network::{LABELS_ANNOTATION, is_roost_label},
};
use api::object::{MetadataPatch, ObjectMeta};
use serde_json::json;

/// Returns an object's labels, without those that it has from a pod template with the labels `inherited`.
pub fn read(metadata: &ObjectMeta, inherited: &Labels) -> Labels {
    let others = metadata.annotations.get(LABELS_ANNOTATION).and_then(|text| api::json::from_str(text).ok());
    let mut all: Labels = others.unwrap_or_default();
    all.extend(metadata.labels.clone().into_iter().filter(|(key, _)| !inherited.contains_key(key)));
    all
}

/// Returns the patch that gives an object this name and exactly these labels.
pub fn patch(before: Option<&ObjectMeta>, name: &str, labels: &Labels, inherited: &Labels) -> MetadataPatch {
    let (mut patch, mut others) = (MetadataPatch { uid: before.map(|old| old.uid), ..MetadataPatch::default() }, Labels::new());
    let own = before.iter().flat_map(|old| old.labels.keys()).filter(|key| !inherited.contains_key(*key));
    patch.labels.extend(own.map(|key| (key.clone(), None)));
    for (key, value) in labels.clone() {
        if is_roost_label(&key, &value) && !inherited.contains_key(&key) {
            patch.labels.insert(key, Some(value));
        } else {
            others.insert(key, value);
        }
    }
    patch.annotations.insert(NAME_ANNOTATION.to_owned(), Some(name.to_owned()));
    patch.annotations.insert(LABELS_ANNOTATION.to_owned(), (!others.is_empty()).then(|| json!(others).to_string()));
    patch
}
