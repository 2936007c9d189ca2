//! The documents of stored manifests, with the values that the cluster has assigned.

use api::resource::Record;
use serde_json::Value;

use super::storage;
use super::workload::Workload;
use crate::document::{Item, fingerprint, set, without_nulls};
use crate::snapshot::{Snapshot, Stored};

/// Returns a manifest's document as a write sees it: with its UID, its creation time and its job's number of replicas, and
/// without a status. It is null for a record of another kind.
pub fn current(snapshot: Snapshot<'_>, record: &Record) -> Value {
    let Some(stored) = Stored::of(record) else { return super::custom::current(snapshot, record).unwrap_or_default() };
    let mut document = stored.identity(snapshot).object(snapshot.namespace, Value::clone(&stored.manifest.document));
    if let Some(count) = replicas(snapshot, stored) {
        set(&mut document, &["spec", "replicas"], count);
    }
    document
}

pub(super) fn item<'a>(snapshot: Snapshot<'a>, stored: Stored<'a>, status: Value) -> Item<'a> {
    let identity = stored.identity(snapshot);
    let overlay = storage::Overlay::of(snapshot, stored);
    let fingerprint = fingerprint(&(&identity, stored.version(), replicas(snapshot, stored), &status, &overlay));
    let render = move || {
        let mut document = current(snapshot, stored.record);
        overlay.apply(&mut document);
        if !status.is_null() {
            set(&mut document, &["status"], without_nulls(status.clone()));
        }
        document
    };
    Item { name: identity.name, fingerprint, render: Box::new(render) }
}

fn replicas(snapshot: Snapshot<'_>, stored: Stored<'_>) -> Option<usize> {
    Workload::of_manifest(snapshot, stored).filter(|one| one.kind.is_scalable()).map(|one| one.desired())
}
