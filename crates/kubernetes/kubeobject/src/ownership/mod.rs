//! Server-side apply, and the record of which manager owns which field.
//!
//! Objects and recorded paths are in the preferred version, whichever version a client uses.

mod entries;
mod layout;
mod set;
mod walk;

use serde_json::{Value, json};

pub(crate) use self::entries::has_same_owners;
use self::{
    entries::{Entry, Operation},
    layout::Layout,
    set::FieldSet,
};
use crate::{
    convert,
    defaults::edit::take,
    failure::{Cause, Failure, Reason, Result},
    resource::Resource,
    schema,
};

/// The annotation in which client-side apply keeps the previous manifest.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// The only manager that can take fields over from client-side apply without force.
const KUBECTL: &str = "kubectl";
/// Kubernetes' limit on the total size of an object's annotations, in bytes.
const MAX_ANNOTATION_BYTES: usize = 256 << 10;
/// The maximum number of conflicts that are reported, which bounds the size of the answer.
const MAX_CONFLICTS: usize = 100;

/// The client that makes a change.
#[derive(Clone, Copy, Debug)]
pub struct Manager<'a> {
    pub name: &'a str,
    /// The time of the change in RFC 3339 format.
    pub time: &'a str,
    /// Whether an apply takes conflicting fields from their owners.
    pub force: bool,
    /// The subresource of the request, or empty text.
    pub subresource: &'a str,
    /// The OpenAPI schema of a custom kind, in the version of the request.
    pub schema: &'a Value,
}

/// Merges a manager's complete intent into an object, and removes what only that manager owned and now omits.
pub fn apply(resource: &Resource, current: Option<&Value>, applied: &Value, manager: Manager<'_>) -> Result<Value> {
    let resource = resource.kind.preferred();
    let node = Layout::of(resource, manager.schema);
    if !applied["metadata"]["managedFields"].is_null() {
        return Err(Failure::bad_request("metadata.managedFields must be nil"));
    }
    let blank = blank(resource);
    let live = current.unwrap_or(&blank);
    let mut entries = entries::read(live);
    if entries.is_empty() {
        let mut untracked = entries::take(&mut entries, "before-first-apply", Operation::Update, "");
        untracked.fields = walk::changed(node, Some(&blank), live).ownable();
        entries.push(untracked);
    }
    let mut own = entries::take(&mut entries, manager.name, Operation::Apply, manager.subresource);
    let specified = walk::specified(node, applied);
    let mut owned = specified.clone();
    entries.iter().for_each(|entry| owned.include(&entry.fields));
    let mut merged = walk::merge(node, live, applied, Some(&owned))?;
    walk::prune(node, &mut merged, &own.fields, &owned);

    let mut changed = walk::changed(node, Some(live), &merged).ownable();
    if !manager.force {
        let mut contested = changed.clone();
        if manager.name == KUBECTL {
            contested.exclude(&client_side_fields(node, live).unwrap_or_default());
        }
        check_conflicts(resource, &entries, &contested)?;
    }
    changed.include(&walk::changed(node, Some(&merged), live));
    entries.iter_mut().for_each(|entry| entry.fields.exclude(&changed));
    own.fields = specified.ownable();
    own.time = manager.time.to_owned();
    entries.push(own);
    entries::write(resource, &mut merged, entries);
    if manager.name == KUBECTL {
        refresh_last_applied(&mut merged, applied);
    }
    Ok(merged)
}

/// Makes a manager the only owner of the fields that it changed by any request other than an apply.
///
/// Valid entries in `new` replace those of `old`, and one empty entry clears them. An existing object without entries gets
/// none until its next apply.
pub fn record_update(resource: &Resource, old: Option<&Value>, new: &mut Value, manager: Manager<'_>) {
    let resource = resource.kind.preferred();
    let node = Layout::of(resource, manager.schema);
    let mut entries = entries::read(new);
    if entries.is_empty() && new.pointer("/metadata/managedFields") != Some(&json!([{}])) {
        entries = old.map(entries::read).unwrap_or_default();
    }
    if old.is_none() || !entries.is_empty() {
        let blank = blank(resource);
        let old = old.unwrap_or(&blank);
        let changed = walk::changed(node, Some(old), new).ownable();
        let mut lost = walk::changed(node, Some(&*new), old);
        lost.include(&changed);
        entries.iter_mut().for_each(|entry| entry.fields.exclude(&lost));
        if !changed.is_empty() {
            let mut own = entries::take(&mut entries, manager.name, Operation::Update, manager.subresource);
            own.fields.include(&changed);
            own.time = manager.time.to_owned();
            entries.push(own);
        }
    }
    entries::write(resource, new, entries);
}

/// Takes the metadata that the server itself has removed from `old` away from its managers.
pub fn record_removal(resource: &Resource, old: &Value, new: &mut Value) {
    record_update(resource, Some(old), new, Manager { name: "", time: "", force: false, subresource: "", schema: &Value::Null });
}

/// Returns an object with only the structures that every object of its kind has.
fn blank(resource: &Resource) -> Value {
    let bare = json!({"apiVersion": resource.api_version, "kind": resource.kind.as_str(), "metadata": {}});
    let mut document = bare.clone();
    if schema::normalise(resource, &mut document).is_err() {
        return bare;
    }
    take(&mut document, "status");
    document
}

fn check_conflicts(resource: &Resource, others: &[Entry], changed: &FieldSet) -> Result<()> {
    let (mut causes, mut sections) = (Vec::<Cause>::new(), Vec::new());
    for entry in others {
        let paths = entry.fields.shared_paths(changed, MAX_CONFLICTS - causes.len());
        if paths.is_empty() {
            continue;
        }
        let owner = match entry.operation {
            Operation::Apply => format!("\"{:.128}\"", entry.manager),
            Operation::Update => format!("\"{:.128}\" using {}", entry.manager, resource.api_version),
        };
        sections.push(format!("conflicts with {owner}:\n- {}", paths.join("\n- ")));
        let cause = |field| Cause { reason: "FieldManagerConflict", field, message: format!("conflict with {owner}") };
        causes.extend(paths.into_iter().map(cause));
    }
    let message = match causes.as_slice() {
        [] => return Ok(()),
        [cause] => format!("Apply failed with 1 conflict: {}: {}", cause.message, cause.field),
        _ => format!("Apply failed with {} conflicts: {}", causes.len(), sections.join("\n")),
    };
    Err(Failure { causes, ..Failure::new(Reason::Conflict, message) })
}

/// Returns the fields that still have the value of the last client-side apply.
fn client_side_fields(node: Layout, live: &Value) -> Option<FieldSet> {
    let manifest: Value = serde_json::from_str(live["metadata"]["annotations"][LAST_APPLIED].as_str()?).ok()?;
    let manifest = match Resource::find(manifest["apiVersion"].as_str()?, live["kind"].as_str()?) {
        Some(resource) => convert::to_preferred(resource, manifest).ok()?,
        None => manifest,
    };
    let mut fields = walk::specified(node, &manifest);
    fields.exclude(&walk::changed(node, Some(live), &manifest));
    Some(fields)
}

/// Updates the annotation of client-side apply if the object has it, so that a user can return to client-side apply.
fn refresh_last_applied(document: &mut Value, applied: &Value) {
    let Some(Value::Object(annotations)) = document.pointer_mut("/metadata/annotations") else { return };
    if !annotations.contains_key(LAST_APPLIED) {
        return;
    }
    let mut manifest = applied.clone();
    if let Some(Value::Object(nested)) = manifest.pointer_mut("/metadata/annotations") {
        nested.remove(LAST_APPLIED);
    }
    annotations.insert(LAST_APPLIED.to_owned(), format!("{manifest}\n").into());
    let bytes: usize = annotations.iter().map(|(key, value)| key.len() + value.as_str().map_or(0, str::len)).sum();
    if bytes > MAX_ANNOTATION_BYTES {
        annotations.remove(LAST_APPLIED);
    }
}
