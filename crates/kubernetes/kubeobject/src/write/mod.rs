//! Turns a request to create, replace or patch an object into the document to store.

#[cfg(test)]
mod tests;

use serde_json::{Value, json};

use crate::{
    body::Size,
    convert,
    custom::{self, Definition},
    defaults::{
        self,
        edit::{set, take},
    },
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
    /// The definition of a custom kind.
    pub definition: Option<Definition>,
    /// Whether the request is for the subresource `status`.
    pub is_status: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Written {
    /// The object in the preferred version, with its stored status. If the request changes an existing object and gave a
    /// `resourceVersion`, the document has it, and the caller must check and remove it.
    pub document: Value,
    pub warnings: Vec<String>,
}

/// Returns a changed object, or `None` to leave it as it is.
pub type Mutation<'a> = dyn FnMut(&Value) -> Result<Option<Value>> + 'a;

impl Write {
    /// Returns the document to store, which equals `current` if the request changes nothing. `now` is in RFC 3339 format.
    pub fn apply(&self, current: Option<&Value>, now: &str) -> Result<Written> {
        self.apply_with(current, now, &mut |_| Ok(None))
    }

    /// Works like [`Self::apply`], and lets `mutate` replace the document once it has its defaults, before it is validated.
    pub fn apply_with(&self, stored: Option<&Value>, now: &str, mutate: &mut Mutation) -> Result<Written> {
        let (kind, preferred) = (self.resource.kind, self.resource.kind.preferred());
        self.check_manager()?;
        let (subresource, schema) = (if self.is_status { "status" } else { "" }, &self.version()["schema"]["openAPIV3Schema"]);
        let manager = Manager { name: &self.manager, time: now, force: self.force, subresource, schema };
        let visible = stored.and_then(|stored| self.visible(stored));
        let current = visible.as_ref().or(stored);
        let requested = self.requested(current)?;
        let mut document = requested.clone();
        let mut warnings = self.decode(&mut document).map_err(|failure| self.attribute_to_patch(failure))?;
        self.check_uid(&document, current)?;
        let version = self.precondition(&document)?.filter(|_| current.is_some());
        if self.is_apply() {
            // Normalising drops zeros and adds empty structures, so it would change what the manager owns.
            document = ownership::apply(preferred, current, &self.intent(requested), manager)?;
            self.normalise(&mut document)?;
        }
        self.complete(&mut document, current)?;
        if !self.is_apply() {
            ownership::record_update(preferred, current, &mut document, manager);
        }
        if let Some(mutated) = mutate(&document)? {
            document = self.accept_mutation(&document, mutated, current)?;
        }
        if kind == Kind::CustomResourceDefinition {
            defaults::definition::establish(&mut document, self.is_status, now);
        }
        Size::of(&document).check()?;
        let request = validate::Request { resource: self.resource, version: self.version(), is_status: self.is_status };
        warnings.extend(request.check(&document, current)?);
        self.advance_generation(&mut document, current);
        if let Some(definition) = &self.definition {
            custom::served(definition, preferred, &mut document);
        }
        if let Some(stored) = stored.filter(|stored| is_unchanged(stored, &document)) {
            document = stored.clone();
        }
        set_metadata(&mut document, "resourceVersion", version);
        Ok(Written { document, warnings })
    }

    /// Returns the definition's entry for the version of the request, or null for a built-in kind.
    fn version(&self) -> &Value {
        self.definition.as_ref().map_or(&Value::Null, |definition| definition.version(self.resource))
    }

    /// Whether only the subresource can change `status`. Otherwise it is an ordinary field.
    fn has_separate_status(&self) -> bool {
        self.definition.as_ref().is_none_or(|definition| definition.subresource(self.resource, "status").is_some())
    }

    /// Returns a custom resource with the fields that the client sees, but with the preferred `apiVersion`.
    fn visible(&self, stored: &Value) -> Option<Value> {
        let (definition, mut object) = (self.definition.as_ref()?, stored.clone());
        custom::served(definition, self.resource, &mut object);
        convert::to_preferred(self.resource, object).ok()
    }

    /// Returns the part of an applied object that the request can change.
    fn intent(&self, mut requested: Value) -> Value {
        if let Some(fields) = requested.as_object_mut().filter(|_| self.is_status) {
            fields.retain(|key, _| key == "status");
        }
        requested
    }

    /// Returns the request's `resourceVersion`. Some kinds cannot be replaced without one, except by Roost's own forced writes.
    fn precondition(&self, document: &Value) -> Result<Option<Value>> {
        let (kind, version) = (self.resource.kind, metadata_text(document, "resourceVersion"));
        let is_needed = matches!(kind, Kind::Custom(_) | Kind::CustomResourceDefinition | Kind::Lease) || has_webhooks(kind);
        if is_needed && version.is_none() && matches!(self.change, Change::Replace(_)) && !self.force {
            return Err(self.invalid("metadata.resourceVersion", "Invalid value: must be specified for an update".to_owned()));
        }
        Ok(version.map(Value::from))
    }

    /// Removes an object's unknown fields, and returns their paths.
    fn normalise(&self, document: &mut Value) -> Result<Vec<String>> {
        match &self.definition {
            Some(definition) => custom::normalise(self.resource, definition.schema(self.resource), document),
            None => schema::normalise(self.resource.kind.preferred(), document),
        }
    }

    /// Gives a normalised object its defaults, and the fields that the request cannot change.
    fn complete(&self, document: &mut Value, current: Option<&Value>) -> Result<()> {
        self.restore(document, current);
        match &self.definition {
            Some(definition) => custom::add_defaults(definition.schema(self.resource), document)?,
            None => defaults::apply(self.resource.kind, document, current),
        }
        // The next write normalises the defaults too, and must find nothing to change.
        self.normalise(document)?;
        self.restore(document, current);
        Ok(())
    }

    fn restore(&self, document: &mut Value, current: Option<&Value>) {
        let current = current.unwrap_or(&Value::Null);
        if self.is_status {
            let requested = std::mem::replace(document, current.clone());
            copy_status(&requested, document);
            if self.is_apply() {
                copy_metadata(&requested, document, "managedFields");
            }
        } else if self.has_separate_status() {
            copy_status(current, document);
        }
        SERVER_FIELDS.into_iter().for_each(|key| copy_metadata(current, document, key));
    }

    /// Completes the object that a webhook made of `before`. No manager owns the webhook's changes.
    fn accept_mutation(&self, before: &Value, mut mutated: Value, current: Option<&Value>) -> Result<Value> {
        let identity = ["/apiVersion", "/kind", "/metadata/name", "/metadata/namespace"];
        if identity.into_iter().any(|path| before.pointer(path) != mutated.pointer(path)) {
            return Err(Failure::bad_request("a webhook changed the object's version, kind, name or namespace"));
        }
        Size::of(&mutated).check()?;
        self.normalise(&mut mutated)?;
        self.complete(&mut mutated, current)?;
        copy_metadata(before, &mut mutated, "managedFields");
        Ok(mutated)
    }

    fn advance_generation(&self, document: &mut Value, current: Option<&Value>) {
        let differs = |path: &str| current.is_none_or(|current| current.pointer(path) != document.pointer(path));
        let advances = match self.resource.kind {
            _ if self.is_status => false,
            Kind::Custom(_) => current.is_none_or(|current| !content(current).eq(content(document))),
            Kind::Deployment => differs("/spec") || differs("/metadata/annotations"),
            Kind::Ingress
            | Kind::IngressClass
            | Kind::NetworkPolicy
            | Kind::PodDisruptionBudget
            | Kind::CustomResourceDefinition => differs("/spec"),
            kind if has_webhooks(kind) => differs("/webhooks"),
            kind => kind.pod_template().is_some() && differs("/spec"),
        };
        if advances {
            let previous = current.and_then(|current| current["metadata"]["generation"].as_u64()).unwrap_or(0);
            set_metadata(document, "generation", Some(json!(previous + 1)));
        }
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
            (Change::Patch(PatchType::Strategic, _), _) if kind.is_custom() => {
                let message =
                    "a custom resource takes no strategic merge patch: use a merge patch, a JSON patch or server-side apply";
                return Err(Failure::new(Reason::UnsupportedMediaType, message));
            }
            (_, None) if self.is_status => return Err(Failure::not_found(kind, self.path_name())),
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
        if self.has_separate_status() && !self.is_status {
            take(document, "status");
        }
        Ok(())
    }

    /// Normalises an object, and returns the warnings about its unknown fields.
    fn decode(&self, document: &mut Value) -> Result<Vec<String>> {
        let unknown = self.normalise(document)?;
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

fn copy_metadata(from: &Value, to: &mut Value, key: &str) {
    set_metadata(to, key, from["metadata"].get(key).cloned());
}

fn copy_status(from: &Value, to: &mut Value) {
    take(to, "status");
    set(to, "status", from["status"].clone());
}

/// Returns an object's fields other than its metadata.
fn content(document: &Value) -> impl Iterator<Item = (&String, &Value)> {
    document.as_object().into_iter().flatten().filter(|(key, _)| *key != "metadata")
}

const fn has_webhooks(kind: Kind) -> bool {
    matches!(kind, Kind::MutatingWebhookConfiguration | Kind::ValidatingWebhookConfiguration)
}

/// Whether two objects differ at most in their versions and the times of their managers.
fn is_unchanged(current: &Value, document: &Value) -> bool {
    let mut comparable = document.clone();
    for key in ["managedFields", "resourceVersion"] {
        copy_metadata(current, &mut comparable, key);
    }
    comparable == *current && ownership::has_same_owners(current, document)
}
