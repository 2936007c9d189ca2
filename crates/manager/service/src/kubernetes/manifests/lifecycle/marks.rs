//! Changes the finalizers and the `deletionTimestamp` of stored objects.

use super::owners;
use crate::kubernetes::manifests::stored::{ManifestId, set, take};
use api::{Result, resource::Manifest};
use cluster::Transaction;
use kubemap::finalizers::{self, CLEANUP, FOREGROUND, ORPHAN};
use kubeobject::{Failure, Kind, Reason};
use serde_json::{Value, json};
use std::sync::Arc;

/// What a deletion does to the dependents of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Propagation {
    Background,
    Foreground,
    Orphan,
}

impl Propagation {
    /// Returns what an object's own finalizers ask for.
    pub fn of(document: &Value) -> Self {
        match [ORPHAN, FOREGROUND].map(|name| finalizers::has(document, name)) {
            [true, _] => Self::Orphan,
            [_, true] => Self::Foreground,
            _ => Self::Background,
        }
    }

    /// Reads `DeleteOptions`.
    pub fn requested(options: &Value) -> Result<Option<Self>, Failure> {
        let rule = "propagationPolicy must be Background, Foreground or Orphan, and excludes orphanDependents";
        match (options["propagationPolicy"].as_str(), options["orphanDependents"].as_bool()) {
            (None, None) => Ok(None),
            (Some("Background"), None) | (None, Some(false)) => Ok(Some(Self::Background)),
            (Some("Foreground"), None) => Ok(Some(Self::Foreground)),
            (Some("Orphan"), None) | (None, Some(true)) => Ok(Some(Self::Orphan)),
            _ => Err(Failure::new(Reason::Invalid, rule)),
        }
    }
}

/// Changes a list in the metadata, and removes it if it becomes empty.
pub fn edit_list(document: &mut Value, key: &str, edit: impl FnOnce(&mut Vec<Value>)) {
    let mut list = if let Some(Value::Array(list)) = take(document, "/metadata", key) { list } else { Vec::new() };
    edit(&mut list);
    if !list.is_empty() {
        set(document, &["metadata", key], list.into());
    }
}

/// Gives a deleted object the finalizer of its propagation and a `deletionTimestamp`, if it has to stay. Returns whether it does.
pub fn stage_mark(txn: &mut Transaction, id: &ManifestId, propagation: Propagation) -> Result<bool> {
    let state = txn.state();
    let Some(before) = id.manifest(&state) else { return Ok(false) };
    let (mut document, is_definition) = (Value::clone(&before.document), id.kind == Kind::CustomResourceDefinition);
    let wanted = [
        (CLEANUP, is_definition),
        (FOREGROUND, propagation == Propagation::Foreground),
        (ORPHAN, propagation == Propagation::Orphan && owners::has_dependents(&state, id)),
    ];
    edit_list(&mut document, "finalizers", |list| {
        list.retain(|name| wanted.iter().all(|(own, _)| name != own));
        list.extend(wanted.iter().filter(|(_, is_wanted)| *is_wanted).map(|(name, _)| json!(name)));
    });
    let stays = id.kind != Kind::Event && (is_definition || finalizers::is_held(&document));
    if stays && !finalizers::is_terminating(&document) {
        let now = kubemap::status::time(txn.now());
        // Controllers that ignore changes of metadata see the deletion by the generation.
        let generation = document["metadata"]["generation"].as_u64().map(|number| number + 1);
        set(&mut document, &["metadata", "generation"], generation.into());
        set(&mut document, &["metadata", "deletionTimestamp"], now.as_str().into());
        set(&mut document, &["metadata", "deletionGracePeriodSeconds"], 0.into());
        if let Some(Value::Array(conditions)) = document.pointer_mut("/status/conditions").filter(|_| is_definition) {
            conditions.push(json!({
                "type": "Terminating", "status": "True", "lastTransitionTime": now,
                "reason": "InstanceDeletionInProgress", "message": "its objects are being deleted",
            }));
        }
    }
    let waiting = before.waiting.clone().filter(|_| !stays || id.kind.pod_template().is_none());
    id.stage(txn, Manifest { document: Arc::new(document), waiting, ..before.clone() }).map(|_| stays)
}

/// Returns the `finalizers` or `ownerReferences` of a stack's object that do not come from its file.
pub fn added_by_controllers<'a>(document: &'a Value, key: &str) -> Vec<&'a Value> {
    let list = |key: &str| document["metadata"][key].as_array().into_iter().flatten();
    let is_declared = |entry: &Value| {
        let field = if entry.is_string() { format!("v:{entry}") } else { format!("k:{}", json!({"uid": entry["uid"]})) };
        let mut own = list("managedFields").filter(|manager| manager["manager"] == "roost");
        own.any(|manager| manager["fieldsV1"]["f:metadata"][format!("f:{key}")].get(&field).is_some())
    };
    list(key).filter(|entry| !is_declared(entry)).collect()
}
