//! Turns a request to create, replace or patch an object into the document to store.

#[cfg(test)]
mod tests;

use serde_json::{Value, json};

use crate::{
    body::Size,
    convert, defaults,
    failure::{Cause, Failure, Reason, Result},
    ownership::{self, Manager},
    patch::{self, PatchType},
    resource::{Kind, Resource},
    schema, validate,
};

/// The fields of `metadata` that a client cannot set.
const SERVER_FIELDS: [&str; 6] =
    ["uid", "creationTimestamp", "generation", "deletionTimestamp", "deletionGracePeriodSeconds", "selfLink"];
/// The maximum length of a field manager's name in bytes, as in Kubernetes.
const MAX_MANAGER_BYTES: usize = 128;
/// The maximum number of unknown fields that are reported. Each warning becomes a response header.
const MAX_UNKNOWN_FIELDS: usize = 50;

#[derive(Clone, Debug, PartialEq)]
pub enum Change {
    Create(Value),
    Replace(Value),
    Patch(PatchType, Value),
}

/// How unknown fields are reported. They are never stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Validation {
    Ignore,
    #[default]
    Warn,
    Strict,
}

/// A request to change one object.
#[derive(Clone, Debug)]
pub struct Write {
    /// The kind, in the version of the request.
    pub resource: &'static Resource,
    pub namespace: Option<String>,
    /// The name in the request's path, or a generated one.
    pub name: Option<String>,
    pub change: Change,
    /// The name of the field manager.
    pub manager: String,
    /// Whether an apply takes conflicting fields from their owners.
    pub force: bool,
    pub validation: Validation,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Written {
    /// The object in the preferred version, without its status. If the request changes an existing object and gave a
    /// `resourceVersion`, the document has it, and the caller must check and remove it.
    pub document: Value,
    pub warnings: Vec<String>,
}

impl Write {
    /// Returns the document to store, which equals `current` if the request changes nothing. `now` is in RFC 3339 format.
    pub fn apply(&self, current: Option<&Value>, now: &str) -> Result<Written> {
        let (kind, preferred) = (self.resource.kind, self.resource.kind.preferred());
        self.check_manager()?;
        let manager = Manager { name: &self.manager, time: now, force: self.force };
        let requested = self.requested(current)?;
        let mut document = requested.clone();
        let warnings = self.decode(&mut document).map_err(|failure| self.attribute_to_patch(failure))?;
        self.check_uid(&document, current)?;
        let version = metadata_text(&document, "resourceVersion").filter(|_| current.is_some()).map(Value::from);
        if self.is_apply() {
            // Normalising drops zeros and adds empty structures, so it would change what the manager owns.
            document = ownership::apply(preferred, current, &requested, manager)?;
            schema::normalise(preferred, &mut document)?;
        }
        restore_server_fields(&mut document, current);
        defaults::apply(kind, &mut document, current);
        // The next write normalises the defaults too, and must find nothing to change.
        schema::normalise(preferred, &mut document)?;
        restore_server_fields(&mut document, current);
        if !self.is_apply() {
            ownership::record_update(preferred, current, &mut document, manager);
        }
        Size::of(&document).check()?;
        validate::check(kind, &document, current)?;
        advance_generation(kind, &mut document, current);
        if let Some(current) = current.filter(|current| is_unchanged(current, &document)) {
            document = current.clone();
        }
        set_metadata(&mut document, "resourceVersion", version);
        Ok(Written { document, warnings })
    }

    fn is_apply(&self) -> bool {
        matches!(self.change, Change::Patch(PatchType::Apply, _))
    }

    fn path_name(&self) -> &str {
        self.name.as_deref().unwrap_or_default()
    }

    fn invalid(&self, field: &str, message: String) -> Failure {
        let cause = Cause { reason: "FieldValueInvalid", field: field.to_owned(), message };
        Failure::invalid(self.resource.kind, self.path_name(), vec![cause])
    }

    fn check_manager(&self) -> Result<()> {
        let is_missing = self.is_apply() && self.manager.is_empty();
        if is_missing || self.manager.len() > MAX_MANAGER_BYTES || self.manager.contains(char::is_control) {
            return Err(self.invalid("fieldManager", format!("must have 1 to {MAX_MANAGER_BYTES} printable characters")));
        }
        Ok(())
    }

    /// Returns the object that the client sent or that its patch produces, in the preferred version.
    pub fn requested(&self, current: Option<&Value>) -> Result<Value> {
        let kind = self.resource.kind;
        let mut document = match (&self.change, current) {
            (Change::Create(_), Some(current)) => {
                let name = metadata_text(current, "name").unwrap_or_default();
                return Err(Failure::about(Reason::AlreadyExists, kind, name, "already exists"));
            }
            (Change::Create(body) | Change::Patch(PatchType::Apply, body), _) | (Change::Replace(body), Some(_)) => body.clone(),
            (_, None) => return Err(Failure::not_found(kind, self.path_name())),
            (Change::Patch(patch_type, body), Some(current)) => {
                let mut current = current.clone();
                set_metadata(&mut current, "resourceVersion", None);
                let served = convert::from_preferred(self.resource, current.clone());
                let patched = patch::apply(self.resource, *patch_type, &served, body)?;
                if patched == served {
                    return Ok(current);
                }
                patched
            }
        };
        self.identify(&mut document)?;
        convert::to_preferred(self.resource, document)
    }

    /// Checks an object's version, kind, name and namespace against the request's path, and fills in the missing ones.
    fn identify(&self, document: &mut Value) -> Result<()> {
        if !document.is_object() || !matches!(document.get("metadata"), None | Some(Value::Null | Value::Object(_))) {
            return Err(Failure::bad_request("the body and its metadata must be objects"));
        }
        require(&mut document["apiVersion"], "API version", self.resource.api_version)?;
        require(&mut document["kind"], "kind", self.resource.kind.as_str())?;
        if let Some(name) = &self.name {
            require(&mut document["metadata"]["name"], "name", name)?;
        }
        if !self.resource.is_namespaced {
            set_metadata(document, "namespace", None);
        } else if let Some(namespace) = &self.namespace {
            require(&mut document["metadata"]["namespace"], "namespace", namespace)?;
        }
        remove_status(document);
        Ok(())
    }

    /// Normalises an object, and returns the warnings about its unknown fields.
    fn decode(&self, document: &mut Value) -> Result<Vec<String>> {
        let unknown = schema::normalise(self.resource.kind.preferred(), document)?;
        let paths = unknown.iter().take(MAX_UNKNOWN_FIELDS).map(|path| format!("{path:.256}"));
        let warnings: Vec<_> = paths.map(|path| format!("unknown field {path:?}")).collect();
        match self.validation {
            Validation::Ignore => Ok(Vec::new()),
            Validation::Strict if !warnings.is_empty() => {
                let (kind, version, list) = (self.resource.kind.as_str(), self.resource.version(), warnings.join(", "));
                let message =
                    format!("{kind} in version {version:?} cannot be handled as a {kind}: strict decoding error: {list}");
                Err(Failure::bad_request(message))
            }
            _ => Ok(warnings),
        }
    }

    /// Reports a patch whose result cannot be decoded as invalid, as Kubernetes does.
    fn attribute_to_patch(&self, failure: Failure) -> Failure {
        if matches!(self.change, Change::Patch(..)) && !self.is_apply() {
            self.invalid("patch", failure.message)
        } else {
            failure
        }
    }

    fn check_uid(&self, document: &Value, current: Option<&Value>) -> Result<()> {
        let uid = metadata_text(document, "uid");
        if uid.is_none() || uid == current.and_then(|current| metadata_text(current, "uid")) {
            return Ok(());
        }
        match (&self.change, current) {
            (Change::Create(_), _) => Ok(()),
            (Change::Patch(..), Some(_)) => Err(self.invalid("metadata.uid", "Invalid value: field is immutable".to_owned())),
            _ => Err(Failure::about(Reason::Conflict, self.resource.kind, self.path_name(), "does not exist with the given UID")),
        }
    }
}

fn require(field: &mut Value, what: &str, expected: &str) -> Result<()> {
    if !field.is_null() && !field.as_str().is_some_and(|text| text.is_empty() || text == expected) {
        return Err(Failure::bad_request(format!("the {what} of the object does not match the {what} on the URL ({expected})")));
    }
    *field = expected.into();
    Ok(())
}

fn metadata_text<'a>(document: &'a Value, key: &str) -> Option<&'a str> {
    document["metadata"][key].as_str().filter(|text| !text.is_empty())
}

fn set_metadata(document: &mut Value, key: &str, value: Option<Value>) {
    let Some(Value::Object(metadata)) = document.get_mut("metadata") else { return };
    match value {
        Some(value) => metadata.insert(key.to_owned(), value),
        None => metadata.remove(key),
    };
}

fn remove_status(document: &mut Value) {
    if let Value::Object(map) = document {
        map.remove("status");
    }
}

fn restore_server_fields(document: &mut Value, current: Option<&Value>) {
    remove_status(document);
    for key in SERVER_FIELDS {
        set_metadata(document, key, current.and_then(|current| current["metadata"].get(key)).cloned());
    }
}

fn advance_generation(kind: Kind, document: &mut Value, current: Option<&Value>) {
    let has_generation = kind.pod_template().is_some()
        || matches!(kind, Kind::Ingress | Kind::IngressClass | Kind::NetworkPolicy | Kind::PodDisruptionBudget);
    let differs = |path: &str| current.is_none_or(|current| current.pointer(path) != document.pointer(path));
    if has_generation && (differs("/spec") || (kind == Kind::Deployment && differs("/metadata/annotations"))) {
        let previous = current.and_then(|current| current["metadata"]["generation"].as_u64()).unwrap_or(0);
        set_metadata(document, "generation", Some(json!(previous + 1)));
    }
}

/// Whether two objects differ at most in their versions and the times of their managers.
fn is_unchanged(current: &Value, document: &Value) -> bool {
    let mut comparable = document.clone();
    for key in ["managedFields", "resourceVersion"] {
        set_metadata(&mut comparable, key, current["metadata"].get(key).cloned());
    }
    comparable == *current && ownership::has_same_owners(current, document)
}
