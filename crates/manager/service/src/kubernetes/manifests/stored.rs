//! Finds the record of a Kubernetes object, and converts between the stored document and the one that clients see.

use super::{
    Manifests,
    access::{KAPP_ORIGINAL, LAST_APPLIED},
};
use crate::kubernetes::errors::failure;
use admit::{Actor, Verb, secret_values::decrypt_secret};
use api::{
    ClusterState, Error, Name, Result,
    cluster::store_key,
    object::ObjectRef,
    project::{self, ProjectId},
    resource::{self, Manifest, Record, Secret},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use cluster::{Transaction, clock, keyring};
use kubemap::{
    names::{self, VERSION_SHIFT},
    status::{self, Snapshot},
};
use kubeobject::{Failure, Kind, Reason, Resource};
use serde_json::{Value, json};
use std::sync::Arc;
use wire::encryption::Keys;

/// Identifies a Kubernetes object, which need not exist.
#[derive(Clone, Debug)]
pub(super) struct ManifestId {
    pub kind: Kind,
    pub name: String,
    /// The stored name of its record.
    pub record: Name,
}

impl ManifestId {
    pub fn new(project: ProjectId, kind: Kind, name: &str) -> Result<Self> {
        Ok(Self { kind, name: name.to_owned(), record: Manifest::record_name(kind.record_key(), name)?.stored(project)? })
    }

    /// Identifies the object in the record with this stored name.
    pub fn of_record(state: &ClusterState, record: &Name) -> Option<Self> {
        let manifest = Manifest::of(state.records.get(resource::Kind::Manifest, record)?)?;
        Some(Self { kind: admit::custom::kind_of(state, manifest)?, name: manifest.name().to_owned(), record: record.clone() })
    }

    /// Identifies the object in a document that is to be stored under the name `record`. Also returns the document's version.
    pub fn of_document(record: &Name, document: &Value) -> Result<(Self, &'static Resource)> {
        let text = |pointer: &str| document.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        let resource = Resource::find(text("/apiVersion"), text("/kind"));
        let resource = resource.filter(|resource| !resource.kind.needs_kubernetes_client()).ok_or_else(|| {
            Error::usage("the document needs an apiVersion and a kind that Roost serves")
                .hint("write custom resources, their definitions, webhook configurations and Events with kubectl or Helm")
        })?;
        let id = Self::new(record.project(), resource.kind, text("/metadata/name"))?;
        if id.name.is_empty() {
            Err(Error::usage("the document needs metadata.name"))
        } else if id.record != *record {
            Err(Error::usage(format!("the manifest of this document must have the name {}", id.record.local())))
        } else if id.kind == Kind::Namespace {
            Err(Error::usage("a Namespace is a project, and cannot be stored as a resource"))
        } else {
            Ok((id, resource))
        }
    }

    /// Returns the spec of the pods in this object's document, or null.
    pub fn pod<'a>(&self, document: &'a Value) -> &'a Value {
        self.kind.pod_template().and_then(|pointer| document.pointer(pointer)).map_or(&Value::Null, |template| &template["spec"])
    }

    /// Like [`Manifest::is_passive`]. Roost records no events for the writes of such an object.
    pub const fn is_passive(&self) -> bool {
        matches!(self.kind, Kind::Custom(_) | Kind::Lease | Kind::Event)
    }

    pub fn project(&self) -> ProjectId {
        self.record.project()
    }

    pub fn object(&self) -> ObjectRef {
        ObjectRef::new(resource::Kind::Manifest, &self.record)
    }

    pub fn key(&self) -> String {
        store_key::for_resource(resource::Kind::Manifest, &self.record)
    }

    /// Returns the stored name of a workload's job.
    pub fn job(&self) -> Result<Name> {
        names::job(self.kind, &self.name)?.stored(self.project())
    }

    pub fn stored<'a>(&self, state: &'a ClusterState) -> Option<&'a Record> {
        state.records.get(resource::Kind::Manifest, &self.record).map(AsRef::as_ref)
    }

    pub fn manifest<'a>(&self, state: &'a ClusterState) -> Option<&'a Manifest> {
        Manifest::of(self.stored(state)?)
    }

    /// Whether the stored object has a finalizer that its deletion must wait for.
    pub fn is_held(&self, state: &ClusterState) -> bool {
        self.manifest(state).is_some_and(|manifest| kubemap::finalizers::is_held(&manifest.document))
    }

    pub fn snapshot<'a>(&self, state: &'a ClusterState) -> Snapshot<'a> {
        let namespace = state.projects.name_of(self.project()).unwrap_or(project::DEFAULT);
        Snapshot { state, project: self.project(), namespace, now: clock::now() }
    }

    /// Returns the object as clients see it, whether it is stored or derived.
    pub fn rendered(&self, state: &ClusterState) -> Option<Value> {
        if self.kind.is_custom() {
            return Some(status::current(self.snapshot(state), self.stored(state)?));
        }
        status::list(self.snapshot(state), self.kind).into_iter().find(|item| item.name == self.name).map(|item| (item.render)())
    }

    /// Checks that the record has not changed since a `resourceVersion`.
    pub fn check_version(&self, txn: &Transaction, version: Option<&str>) -> Result<(), Failure> {
        let Some(version) = version.filter(|version| !matches!(*version, "" | "0")) else { return Ok(()) };
        let version: u64 = version.parse().map_err(|_| Failure::bad_request("the resourceVersion is not a number"))?;
        if txn.cached().revisions.get(&self.key()).is_none_or(|changed| (version >> VERSION_SHIFT) >= *changed) {
            return Ok(());
        }
        let why = "was not changed: the object has been modified; please apply your changes to the latest version and try again";
        Err(Failure::about(Reason::Conflict, self.kind, &self.name, why))
    }

    /// Stages the record, unless it has this content. Returns whether it was staged.
    pub fn stage(&self, txn: &mut Transaction, mut manifest: Manifest) -> Result<bool> {
        manifest.definition = self.kind.is_custom().then(|| self.kind.record_key().to_owned());
        let state = txn.state();
        if self.manifest(&state) == Some(&manifest) {
            return Ok(false);
        }
        txn.put(&crate::state::records::next_version(self.stored(&state), &self.record, manifest.into(), None)?).map(|()| true)
    }
}

/// Returns all containers in the spec of a pod.
pub(super) fn containers(pod: &Value) -> impl Iterator<Item = &Value> {
    ["initContainers", "containers"].into_iter().filter_map(|key| pod[key].as_array()).flatten()
}

/// Returns a Secret's data, unless its key has been abandoned.
pub(super) fn secret_data(manifest: &Manifest, keys: &Keys) -> Option<Value> {
    let part: Value = api::json::from_str(&decrypt_secret(manifest.confidential.as_ref()?, keys).ok()?).ok()?;
    Some(part["data"].as_object().cloned().unwrap_or_default().into())
}

/// Sets a field, and creates the objects above it. Does nothing if the value is null.
pub(super) fn set(document: &mut Value, path: &[&str], value: Value) {
    match (path, document) {
        _ if value.is_null() => {}
        ([], place) => *place = value,
        ([key, rest @ ..], Value::Object(fields)) => set(fields.entry(*key).or_insert_with(|| json!({})), rest, value),
        _ => {}
    }
}

/// Removes a field of the object at a JSON pointer.
pub(super) fn take(document: &mut Value, pointer: &str, key: &str) -> Option<Value> {
    document.pointer_mut(pointer)?.as_object_mut()?.remove(key)
}

impl Manifests {
    /// Adds the data to a Secret. Leaves other objects as they are, and a Secret that has been deleted meanwhile.
    pub fn reveal(&self, actor: &Actor, project: ProjectId, document: &mut Value) -> Result<(), Failure> {
        if Kind::of(document) != Some(Kind::Secret) {
            return Ok(());
        }
        actor.may(Verb::Secrets).map_err(failure)?;
        let name = document["metadata"]["name"].as_str().unwrap_or_default();
        let (id, state) = (ManifestId::new(project, Kind::Secret, name).map_err(failure)?, self.cluster.state());
        let manifest = id.manifest(&state).filter(|_| actor.scope.contains(id.record.as_str()));
        manifest.map_or(Ok(()), |manifest| self.add_confidential(manifest, document)).map_err(failure)
    }

    /// Decrypts the confidential part of a Secret, whose field `data` is the Secret's. It is null for other kinds.
    pub(super) fn confidential(&self, manifest: &Manifest) -> Result<Value> {
        let Some(secret) = &manifest.confidential else { return Ok(Value::Null) };
        api::json::from_str(&decrypt_secret(secret, self.cluster.keys())?)
            .map_err(|_| Error::failed(format!("the data of Secret {} cannot be read", manifest.name())))
    }

    fn add_confidential(&self, manifest: &Manifest, document: &mut Value) -> Result<()> {
        let part = self.confidential(manifest)?;
        set(document, &["data"], part["data"].clone());
        set(document, &["metadata", "annotations", LAST_APPLIED], part["applied"].clone());
        set(document, &["metadata", "annotations", KAPP_ORIGINAL], part["original"].clone());
        Ok(())
    }

    /// Returns the stored object as a write starts from it.
    pub(super) fn current(&self, state: &ClusterState, id: &ManifestId) -> Result<Option<Value>> {
        let Some((record, manifest)) = id.stored(state).zip(id.manifest(state)) else { return Ok(None) };
        let mut document = status::current(id.snapshot(state), record);
        if manifest.waiting.is_some() {
            // The job may not have the requested count yet.
            set(&mut document, &["spec", "replicas"], manifest.document["spec"]["replicas"].clone());
        }
        self.add_confidential(manifest, &mut document)?;
        Ok(Some(document))
    }

    /// Returns the stored form of a document, with what the manager has recorded in `before`.
    pub(super) fn stored_form(&self, mut document: Value, before: Option<&Manifest>) -> Result<Manifest> {
        for key in ["uid", "creationTimestamp", "resourceVersion"] {
            take(&mut document, "/metadata", key);
        }
        let mut confidential = None;
        if Kind::of(&document) == Some(Kind::Secret) {
            let (data, applied) = (take(&mut document, "", "data"), take(&mut document, "/metadata/annotations", LAST_APPLIED));
            let original = take(&mut document, "/metadata/annotations", KAPP_ORIGINAL);
            let part = json!({"data": data, "applied": applied, "original": original});
            let sealed = keyring::current_key(&self.cluster)?.seal(STANDARD.encode(part.to_string()).as_bytes());
            confidential = Some(Secret { value: None, sealed: Some(sealed.into()) });
        }
        Ok(Manifest { document: Arc::new(document), confidential, ..before.cloned().unwrap_or_default() })
    }
}
