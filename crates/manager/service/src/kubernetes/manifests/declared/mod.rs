//! Manifests in the form in which a stack lists them.

mod stage;

pub(crate) use super::staging::Staging;

use super::{
    access::{KAPP_ORIGINAL, LAST_APPLIED},
    claims::BOUND_BY_CONTROLLER,
    lifecycle::{added_by_controllers, edit_list},
    own::own_job,
    pull::PullSecrets,
    revisions::REVISION,
    stored::{ManifestId, containers, secret_data, set, take},
};
use crate::kubernetes::errors::api_error;
use api::{
    ClusterState, Error, Name, Result,
    collections::CollectMap as _,
    image::normalise,
    object::ObjectRef,
    project::{ObjectNames as _, ProjectScope, local_name},
    resource::{self, Manifest},
    spec::{ImageRef, JobSpec},
    view::Login,
};
use kubeobject::{Kind, convert, resource::Origin};
use plan::workload::follow_tag::effective_template;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use wire::encryption::Keys;

/// The spec of a stack's object of the kind `manifest`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Listed {
    document: Value,
    /// In a revision, the digest of each image by its name.
    #[serde(default)]
    digests: BTreeMap<String, String>,
}

/// A manifest of a stack.
#[derive(Clone)]
pub(crate) struct Declared {
    id: ManifestId,
    /// The object in the preferred version. It has not been validated.
    document: Value,
    digests: BTreeMap<String, String>,
}

impl Declared {
    /// Parses the spec of the object with this stored name.
    pub fn parse(name: &Name, spec: Value) -> Result<Self> {
        let Listed { mut document, digests } =
            api::json::from_value(spec).map_err(|error| Error::usage(format!("the spec is not valid: {error}")))?;
        let (id, resource) = ManifestId::of_document(name, &document)?;
        if resource.origin != Origin::Stored {
            return Err(Error::usage("the document needs a kind that a stack can hold"));
        }
        remove_maintained(&mut document);
        Ok(Self { id, document: convert::to_preferred(resource, document).map_err(api_error)?, digests })
    }

    /// Returns a number by which a manifest sorts after those that it may need.
    pub const fn rank(&self) -> u8 {
        match self.id.kind {
            Kind::HorizontalPodAutoscaler | Kind::Ingress => 3,
            kind if kind.pod_template().is_some() => 2,
            Kind::StorageClass | Kind::PersistentVolume => 0,
            _ => 1,
        }
    }

    pub fn has_replicas(&self) -> bool {
        !self.document["spec"]["replicas"].is_null()
    }

    /// Whether the actor can store the manifest. A kind without a namespace needs an administrator and the default project.
    pub fn is_storable(&self, actor: &admit::Actor) -> bool {
        self.id.kind.preferred().is_namespaced || (self.id.project().is_default() && actor.is_admin())
    }

    /// Returns the images that may be pulled, with stored names.
    pub fn images(&self) -> Vec<ImageRef> {
        let containers = containers(self.id.pod(&self.document));
        let names = containers.filter(|one| one["imagePullPolicy"] != "Never").filter_map(|one| one["image"].as_str());
        let images = names.map(|name| ImageRef { name: name.to_owned(), digest: self.digests.get(&digest_key(name)).cloned() });
        images.filter_map(|image| image.qualified(ProjectScope::One(self.id.project())).ok()).collect()
    }
}

fn digest_key(image: &str) -> String {
    normalise(local_name(image)).unwrap_or_default()
}

/// Removes the metadata that servers and clients maintain.
fn remove_maintained(document: &mut Value) {
    for key in [
        "uid",
        "creationTimestamp",
        "resourceVersion",
        "generation",
        "managedFields",
        "deletionTimestamp",
        "deletionGracePeriodSeconds",
    ] {
        take(document, "/metadata", key);
    }
    for key in [LAST_APPLIED, KAPP_ORIGINAL, REVISION] {
        take(document, "/metadata/annotations", key);
    }
    if take(document, "/metadata/annotations", BOUND_BY_CONTROLLER).is_some() {
        take(document, "/spec", "claimRef");
    }
    for key in ["uid", "apiVersion", "kind", "resourceVersion"] {
        take(document, "/spec/claimRef", key);
    }
    if document["metadata"]["annotations"] == json!({}) {
        take(document, "/metadata", "annotations");
    }
}

fn remove_address(document: &mut Value) {
    if document["spec"]["clusterIP"] != "None" {
        take(document, "/spec", "clusterIP");
        take(document, "/spec", "clusterIPs");
    }
}

fn identify(state: &ClusterState, object: &ObjectRef) -> Option<ManifestId> {
    ManifestId::of_record(state, &object.parsed_name().filter(|_| object.kind == resource::Kind::Manifest.into())?)
}

/// Returns an object's record, if the object is a manifest.
pub(crate) fn find<'a>(state: &'a ClusterState, object: &ObjectRef) -> Option<&'a Manifest> {
    identify(state, object)?.manifest(state)
}

/// Returns the job that a manifest owns.
pub(crate) fn job_of<'a>(state: &'a ClusterState, object: &ObjectRef) -> Option<&'a JobSpec> {
    state.jobs.get(&own_job(state, &identify(state, object)?)?).map(AsRef::as_ref)
}

/// Returns the stored name of a claim's volume.
pub(crate) fn volume_of(state: &ClusterState, object: &ObjectRef) -> Option<String> {
    let id = identify(state, object).filter(|id| id.kind == Kind::PersistentVolumeClaim)?;
    kubemap::claims::Claim::find(id.snapshot(state), &id.name).map(|claim| claim.volume)
}

fn is_autoscaled(state: &ClusterState, id: &ManifestId) -> bool {
    own_job(state, id).is_some_and(|job| state.records.get(resource::Kind::Autoscaler, &job).is_some())
}

/// Returns the spec with which a stack lists a stored manifest. Only with `keys` does it have a Secret's data, a Service's address
/// and the digests of images.
pub(crate) fn listed(state: &ClusterState, object: &ObjectRef, keys: Option<&Keys>) -> Option<Value> {
    let id = identify(state, object).filter(|id| !id.kind.needs_kubernetes_client())?;
    let manifest = id.manifest(state)?;
    let (mut document, job) = (Value::clone(&manifest.document), job_of(state, object).filter(|_| manifest.waiting.is_none()));
    remove_maintained(&mut document);
    take(&mut document, "/metadata", "namespace");
    take(&mut document, "", "status");
    for key in ["finalizers", "ownerReferences"] {
        let added = added_by_controllers(&manifest.document, key);
        edit_list(&mut document, key, |all| all.retain(|entry| !added.contains(&entry)));
    }
    if is_autoscaled(state, &id) {
        take(&mut document, "/spec", "replicas");
    } else if id.kind.is_scalable() {
        set(&mut document, &["spec", "replicas"], json!(job.map(|job| job.count)));
    }
    let Some(keys) = keys else {
        remove_address(&mut document);
        return Some(json!({"document": document}));
    };
    set(&mut document, &["data"], secret_data(manifest, keys).unwrap_or_default());
    let images = job.into_iter().flat_map(|job| &effective_template(state, job).containers).map(|container| &container.image);
    let digests: BTreeMap<_, _> =
        images.filter_map(|image| Some((digest_key(&image.name), image.digest.as_ref()?))).collect_map();
    Some(json!({"document": document, "digests": digests}))
}

/// Returns the credentials that the pods of a stack name for an image.
pub(crate) fn login(state: &ClusterState, keys: &Keys, all: &[&Declared], image: &str) -> Option<Login> {
    let secrets = PullSecrets { state, keys, unstored: all.iter().map(|one| (&one.id, &one.document)).collect() };
    let mut users = all.iter().filter(|one| one.images().iter().any(|used| used.name == image));
    users.find_map(|user| secrets.login(user.id.project(), user.id.pod(&user.document), image))
}
