//! What the writes of Namespaces and Nodes share. Neither has a manifest: they show a project and a server.

use api::{
    collections::CollectMap as _,
    object::{MetadataPatch, ObjectKind, ObjectRef},
    project::ProjectId,
};
use cluster::Transaction;
use kubemap::{
    names::VERSION_SHIFT,
    status::{self, Snapshot},
};
use kubeobject::{
    Failure, Kind, Reason, Result,
    write::{Write, Written},
};
use serde_json::Value;
use std::collections::BTreeMap;

/// Returns the server of a Node, or the project of a Namespace.
pub(super) fn reference(kind: Kind, name: &str) -> ObjectRef {
    ObjectRef::new(if kind == Kind::Node { ObjectKind::Server } else { ObjectKind::Project }, name)
}

/// Returns an object as clients see it, with what the transaction has staged.
pub(super) fn shown(txn: &Transaction, kind: Kind, name: &str) -> Result<Value> {
    let state = txn.state();
    let items = status::list(Snapshot { state: &state, project: ProjectId::DEFAULT, namespace: "", now: txn.now() }, kind);
    items.iter().find(|item| item.name == name).map(|item| (item.render)()).ok_or_else(|| Failure::not_found(kind, name))
}

/// Returns the object that a request asks for.
pub(super) fn requested(txn: &Transaction, write: &Write, name: &str, mut current: Option<Value>) -> Result<Written> {
    if let Some(Value::Object(fields)) = &mut current {
        fields.remove("status");
    }
    // The owners of fields are not stored, so an apply has no other owner to conflict with.
    let written = Write { force: true, ..write.clone() }.apply(current.as_ref(), &txn.now().to_string())?;
    check_version(txn, write.resource.kind, name, &written.document["metadata"]["resourceVersion"])?;
    Ok(written)
}

/// Checks that an object has not changed since a `resourceVersion`, which may be absent.
pub(super) fn check_version(txn: &Transaction, kind: Kind, name: &str, version: &Value) -> Result<()> {
    let changed = txn.state().metadata_of(&reference(kind, name)).map_or(0, |metadata| metadata.revision);
    if version.as_str().is_none_or(|text| text.parse::<u64>().is_ok_and(|version| version >> VERSION_SHIFT >= changed)) {
        return Ok(());
    }
    Err(Failure::about(Reason::Conflict, kind, name, "has been modified: apply your changes to the latest version"))
}

/// Returns the labels and annotations in which two versions of an object differ.
pub(super) fn metadata_changes(old: &Value, new: &Value) -> MetadataPatch {
    let changes = |field: &str| -> BTreeMap<String, Option<String>> {
        let (old, new) = (&old["metadata"][field], &new["metadata"][field]);
        changed_keys(old, new).map(|key| (key.clone(), new[key].as_str().map(str::to_owned))).collect_map()
    };
    MetadataPatch { labels: changes("labels"), annotations: changes("annotations"), uid: None }
}

/// Returns the keys whose values differ between two JSON objects. A key may be returned twice.
pub(super) fn changed_keys<'a>(old: &'a Value, new: &'a Value) -> impl Iterator<Item = &'a String> {
    let keys = [old, new].into_iter().filter_map(Value::as_object).flat_map(|fields| fields.keys());
    keys.filter(move |key| old[key.as_str()] != new[key.as_str()])
}
