//! Applies the rules against escalation to a manifest, and decides whether a role or a binding takes effect.

use super::stored::{ManifestId, take};
use admit::access::{Caller, ObjectChange};
use api::{Result, resource::Manifest};
use cluster::Transaction;
use kubemap::status::INACTIVE;
use kubeobject::rbac::{self, Subject, items};
use serde_json::Value;

/// The fields that decide what a role or a binding grants. Labels select the roles to aggregate.
const GRANTING_FIELDS: [&str; 5] = ["/rules", "/aggregationRule", "/roleRef", "/subjects", "/metadata/labels"];

/// Removes the annotation that marks a role or a binding without effect, which clients send back.
pub(super) fn remove_mark(id: &ManifestId, document: &mut Value) {
    if rbac::is_policy(id.kind) {
        take(document, "/metadata/annotations", INACTIVE);
    }
}

/// Checks the rights of a manifest's writer, and sets [`Manifest::grants`]. Returns a warning about what has no effect. `restores`
/// tells whether a stack returns to this manifest.
pub(super) fn admit(txn: &Transaction, id: &ManifestId, manifest: &mut Manifest, restores: bool) -> Result<Option<String>> {
    let (state, actor, is_policy) = (txn.state(), txn.actor(), rbac::is_policy(id.kind));
    let (before, document) = (id.manifest(&state), &*manifest.document);
    let namespace = if id.kind.preferred().is_namespaced { id.snapshot(&state).namespace } else { "" };
    let effective = before.filter(|old| old.grants || !is_policy).map_or(&Value::Null, |old| &*old.document);
    let change = ObjectChange { state: &state, actor, kind: id.kind, namespace, document, before: effective };
    if !is_policy {
        return change.check().map(|()| None);
    }
    let same = before.filter(|old| GRANTING_FIELDS.iter().all(|field| old.document.pointer(field) == document.pointer(field)));
    if let Some(old) = same.filter(|old| old.grants || restores || matches!(actor.caller, Caller::System(_))) {
        (manifest.grants, manifest.by_administrator) = (old.grants, old.by_administrator);
        return Ok(None);
    }
    let checked = change.check();
    (manifest.grants, manifest.by_administrator) = (checked.is_ok(), actor.acts_for_administrators(&state));
    match checked {
        Err(error) if same.is_some() || restores => Ok(Some(format!("it grants nothing: {}", error.message))),
        Err(error) => Err(error),
        Ok(()) => {
            let names_people = items(&document["subjects"]).iter().any(|one| Subject::of(one, namespace) == Subject::People);
            Ok(names_people
                .then(|| "subjects: only service accounts get rights from a binding; people have Roost's roles".into()))
        }
    }
}
