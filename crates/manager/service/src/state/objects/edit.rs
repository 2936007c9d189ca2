//! Validates and stages changes to labels and annotations.

use api::{
    ClusterState, Error, Result,
    cluster::server::ServerSpec,
    collections::CollectMap as _,
    object::{MetadataPatch, ObjectKind, ObjectMeta, ObjectRef},
    volume::Volume,
};
use cluster::Transaction;
use std::collections::BTreeMap;

/// The maximum length of a key, and of a label's value, in bytes. It is that of a DNS name, which keys often start with.
pub(super) const MAX_TEXT_BYTES: usize = 253;
/// The maximum size of an object's labels and annotations together, in bytes. Lists and the change feed carry all of them.
pub(super) const MAX_TOTAL_BYTES: usize = 32 << 10;

/// The keys to set, and with `None` those to remove.
type Edits = BTreeMap<String, Option<String>>;

/// Stages a change to the labels and annotations of a stored or staged object.
pub(crate) fn stage_patch(txn: &mut Transaction, object: &ObjectRef, patch: &MetadataPatch) -> Result<()> {
    validate(patch)?;
    let state = txn.state();
    let current = state.find_metadata(object)?;
    if let Some(expected) = patch.uid.filter(|expected| *expected != current.uid) {
        return Err(Error::conflict(format!("{object} has the UID {}, not {expected}: it is another object", current.uid)));
    }
    check_total_size(object, &current, patch)?;
    let own_labels = stage_spec_labels(txn, &state, object, &patch.labels)?;
    txn.edit_metadata(object, |metadata| {
        metadata.labels = edited(&metadata.labels, &own_labels);
        metadata.annotations = edited(&metadata.annotations, &patch.annotations);
    })
}

/// Stages the edits of labels that belong to an object's spec, and returns those that are left for its metadata.
fn stage_spec_labels(txn: &mut Transaction, state: &ClusterState, object: &ObjectRef, edits: &Edits) -> Result<Edits> {
    let (Some(before), name) = (state.spec_labels(object), object.name.as_str()) else { return Ok(edits.clone()) };
    let labels = edited(before, edits);
    match (object.kind, state.servers.get(name), state.volumes.get(name)) {
        (ObjectKind::Server | ObjectKind::Volume, ..) if labels == *before => {}
        (ObjectKind::Server, Some(server), _) => txn.put(&ServerSpec { labels, ..ServerSpec::clone(server) })?,
        (ObjectKind::Volume, _, Some(volume)) => txn.put(&Volume { labels, ..Volume::clone(volume) })?,
        // The other kinds have a pod template, and a new template would replace the running instances.
        _ => {
            if let Some((key, _)) = before.iter().find(|(key, value)| labels.get(*key) != Some(*value)) {
                return Err(Error::conflict(format!("label {key:?} of {object} is part of its template, and cannot be changed"))
                    .hint("use another key, or create the container or job again"));
            }
            let others = edits.iter().filter(|(key, _)| !before.contains_key(*key));
            return Ok(others.map(|(key, value)| (key.clone(), value.clone())).collect_map());
        }
    }
    Ok(Edits::new())
}

fn edited(entries: &BTreeMap<String, String>, edits: &Edits) -> BTreeMap<String, String> {
    let mut entries = entries.clone();
    for (key, value) in edits {
        match value {
            Some(value) => entries.insert(key.clone(), value.clone()),
            None => entries.remove(key),
        };
    }
    entries
}

/// Checks the keys and values that a patch sets. Any key can be removed, because specs accept keys that these rules do not.
pub(crate) fn validate(patch: &MetadataPatch) -> Result<()> {
    let set = patch.labels.iter().chain(&patch.annotations).filter(|(_, value)| value.is_some());
    set.map(|(key, _)| key.as_str()).try_for_each(validate_key)?;
    patch.labels.iter().try_for_each(|(key, value)| value.as_deref().map_or(Ok(()), |value| validate_label_value(key, value)))
}

fn validate_label_value(key: &str, value: &str) -> Result<()> {
    if value.len() > MAX_TEXT_BYTES || value.contains(char::is_control) {
        return Err(Error::usage(format!("the value of label {key} must be one line of at most {MAX_TEXT_BYTES} bytes"))
            .hint("store longer text in an annotation"));
    }
    if value.contains(',') || value.trim() != value {
        let message = format!("the value of label {key} has a comma or a space at one end, so no selector could match it");
        return Err(Error::usage(message).hint("give each label separately, as in a=1 b=2, or store the text in an annotation"));
    }
    Ok(())
}

fn validate_key(key: &str) -> Result<()> {
    if key.len() > MAX_TEXT_BYTES {
        return Err(Error::usage(format!("a key has {} bytes, and the limit is {MAX_TEXT_BYTES}", key.len())));
    }
    if key.starts_with(|c: char| c.is_ascii_alphanumeric())
        && key.chars().all(|c| c.is_ascii_alphanumeric() || "._-/".contains(c))
    {
        return Ok(());
    }
    Err(Error::usage(format!("{key:?} is not a valid key: start with a letter or digit, and use only those and . _ - /")))
}

/// Rejects a patch that makes the metadata grow beyond the limit. The labels of a spec may exceed it already.
fn check_total_size(object: &ObjectRef, current: &ObjectMeta, patch: &MetadataPatch) -> Result<()> {
    let size = |entries: &BTreeMap<String, String>| entries.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>();
    let before = size(&current.labels) + size(&current.annotations);
    let after = size(&edited(&current.labels, &patch.labels)) + size(&edited(&current.annotations, &patch.annotations));
    if after > MAX_TOTAL_BYTES.max(before) {
        return Err(Error::usage(format!(
            "the labels and annotations of {object} would have {after} bytes, and the limit is {MAX_TOTAL_BYTES}"
        )));
    }
    Ok(())
}
