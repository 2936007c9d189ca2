//! Checks the writes of custom resources and definitions against the other stored objects.

use super::stored::ManifestId;
use api::{ClusterState, project::ProjectId, resource::Manifest};
use cluster::Transaction;
use kubeobject::{Failure, Kind, Reason, Result, custom::Definition, failure::Cause};
use serde_json::Value;

/// The most definitions in a cluster.
const DEFINITIONS_MAX: usize = 1_000;
/// The most custom resources in a project. Those without a namespace count in the default project.
const OBJECTS_MAX: u64 = 20_000;
/// The most bytes of those resources as JSON.
const BYTES_MAX: u64 = 32 << 20;

/// Checks a write that has been staged.
pub(super) fn check_write(before: &ClusterState, txn: &Transaction, id: &ManifestId) -> Result<()> {
    let after = &txn.state();
    let may_roll_back = || txn.cached().upgrade.is_some_and(|upgrade| upgrade.holds_format());
    match id.manifest(after) {
        // A release without custom resources would take the object for one of the built-in kind.
        Some(_)
            if id.kind.is_custom()
                && Kind::parse(id.kind.as_str()).is_some()
                && id.stored(before).is_none()
                && may_roll_back() =>
        {
            Err(Failure::about(Reason::Forbidden, id.kind, &id.name, "is forbidden until the upgrade of Roost is confirmed"))
        }
        Some(manifest) if id.kind == Kind::CustomResourceDefinition => check_definition(before, id, &manifest.document),
        // A controller must be able to finish a deletion in a full project.
        Some(manifest) if id.kind.is_custom() && manifest.document["metadata"]["deletionTimestamp"].is_null() => {
            let [old, new] = [before, after].map(|state| state.records.manifest_usage(id.project()));
            if new.custom_objects <= OBJECTS_MAX.max(old.custom_objects) && new.custom_bytes <= BYTES_MAX.max(old.custom_bytes) {
                return Ok(());
            }
            let limit = format!("a project has at most {OBJECTS_MAX} custom resources, of {} MiB together", BYTES_MAX >> 20);
            Err(Failure::about(Reason::Forbidden, id.kind, &id.name, &format!("is forbidden: exceeded quota: {limit}")))
        }
        _ => Ok(()),
    }
}

/// Returns the definition that a write of this object must follow. It may have changed since the request arrived.
pub(super) fn definition_for(state: &ClusterState, id: &ManifestId) -> Result<Option<Definition>> {
    if !id.kind.is_custom() {
        return Ok(None);
    }
    let name = id.kind.record_key();
    let definition =
        admit::custom::definition(state, name).ok_or_else(|| Failure::not_found(Kind::CustomResourceDefinition, name))?;
    if definition.kind() != id.kind {
        Err(Failure::about(Reason::Conflict, id.kind, &id.name, "was not changed: its definition has changed; try again"))
    } else if definition.is_terminating() && id.stored(state).is_none() {
        Err(Failure::about(Reason::Forbidden, id.kind, &id.name, "is forbidden: its definition is being deleted"))
    } else {
        Ok(Some(definition))
    }
}

fn check_definition(state: &ClusterState, id: &ManifestId, document: &Value) -> Result<()> {
    let invalid = |field: &str, message: String| {
        Err(Failure::invalid(id.kind, &id.name, vec![Cause { reason: "FieldValueInvalid", field: field.to_owned(), message }]))
    };
    let (all, spec) = (Manifest::all(state, ProjectId::DEFAULT, id.kind.record_key()), &document["spec"]);
    let others: Vec<_> = all.map(|(_, manifest)| manifest).filter(|other| other.name() != id.name).collect();
    if others.len() >= DEFINITIONS_MAX {
        let why = format!("is forbidden: a cluster has at most {DEFINITIONS_MAX} definitions");
        return Err(Failure::about(Reason::Forbidden, id.kind, &id.name, &why));
    }
    for other in others.iter().filter(|other| other.document["spec"]["group"] == spec["group"]) {
        if let Some(name) = names(spec).find(|name| names(&other.document["spec"]).any(|used| used == *name)) {
            return invalid("spec.names", format!("the name {name:?} is used by the definition {}", other.name()));
        }
    }
    let old = id.manifest(state).map_or(spec, |manifest| &manifest.document["spec"]);
    let needs_conversion = [old, spec].iter().any(|spec| spec["conversion"]["strategy"] == "Webhook");
    let mut projects = std::iter::once(ProjectId::DEFAULT).chain(state.projects.all().map(|project| project.id));
    if needs_conversion
        && storage_version(old) != storage_version(spec)
        && projects.any(|project| Manifest::all(state, project, &id.name).next().is_some())
    {
        let why = "the storage version cannot change while objects exist, because Roost calls no webhook to convert them";
        return invalid("spec.versions", why.to_owned());
    }
    Ok(())
}

/// Returns the names that must be unique in a group.
fn names(spec: &Value) -> impl Iterator<Item = &str> {
    let own = ["kind", "listKind", "plural", "singular"].into_iter().map(|key| &spec["names"][key]);
    own.chain(spec["names"]["shortNames"].as_array().into_iter().flatten()).filter_map(Value::as_str)
}

fn storage_version(spec: &Value) -> Option<&Value> {
    Some(&spec["versions"].as_array()?.iter().find(|version| version["storage"] == true)?["name"])
}
