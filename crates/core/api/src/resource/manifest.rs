//! The manifest resource: a Kubernetes object. It owns the objects that Roost runs for it.

pub use model::project::{PROJECT_NAME_MAX, fitting_name};

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Record, Resource, Secret, Spec};
use crate::project::LocalName;
use crate::{Name, Result, Timestamp, reader::content, spec::PodTemplate};

/// The start of the record names of all custom resources. It sorts after the names of the built-in kinds.
pub(crate) const CUSTOM_PREFIX: &str = "x-";
/// The length to which a definition's name is shortened in a record name, including its hash.
const DEFINITION_PART_MAX: usize = 22;

/// A Kubernetes object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "KubernetesManifest")]
pub struct Manifest {
    /// The object. It is stored in its preferred API version, with defaults, and without its UID, creation time and derived status.
    #[serde(serialize_with = "content::sensitive")]
    pub document: Arc<Value>,
    /// For a Secret, its data and the annotation in which kubectl repeats them. The stored document has neither.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confidential: Option<Secret>,
    /// The pod templates of a workload, oldest first. The last is the current one. The manager maintains them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revisions: Vec<ManifestRevision>,
    /// Why Roost's objects do not follow the document yet. The manager maintains it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub waiting: Option<ManifestWait>,
    /// For an Ingress, whether an administrator wrote this version, so that any host name is allowed. For a binding, whether
    /// only administrators control its writer. The manager maintains it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_administrator: bool,
    /// For a role or a binding, whether its writer's rights were checked, so that it takes effect. The manager maintains it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub grants: bool,
    /// For a custom resource, the name of its CustomResourceDefinition. The manager maintains it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub definition: Option<String>,
    /// Whether the object is deleted with the owners in its `ownerReferences`. The manager maintains it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows_owners: bool,
    /// The caller that named those owners, as JSON, if the object can be protected from that caller. Responses omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub owners_writer: Option<String>,
    /// For an Ingress, whether its class was another controller's when it was written. It is absent if a release stored the
    /// Ingress that served every class. The manager maintains it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub foreign_class: Option<bool>,
}

/// One pod template of a Kubernetes workload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ManifestRevision {
    /// The number, counted from 1. A template that returns gets a new number.
    pub number: u64,
    /// The hash of the template, which its instances have as a label.
    pub hash: String,
    /// The `metadata` and `spec` of the pods.
    #[serde(serialize_with = "content::sensitive")]
    pub template: Arc<Value>,
    /// The annotation `kubernetes.io/change-cause` of this revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// When the template was first stored.
    pub created: Timestamp,
}

/// What a manifest waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ManifestWait {
    /// The category of the cause.
    pub cause: ManifestWaitCause,
    /// The cause as a sentence.
    pub message: String,
    /// When this version of the document began to wait.
    pub since: Timestamp,
    /// The caller that wrote the document, with whose rights the manager completes the work. Responses omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub actor: Option<Value>,
    /// The stored name and the template of the job that will run, so that its inputs are protected already. Responses omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(skip)]
    pub job: Option<(Name, Arc<PodTemplate>)>,
}

/// Why a manifest waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ManifestWaitCause {
    /// An image is being pulled.
    Pulling,
    /// An image is missing, and could not or may not be pulled.
    PullFailed,
    /// Another object must first be created, or finish stopping.
    Dependency,
    /// The manager refused the objects once it could check them.
    Refused,
}

impl Manifest {
    /// Returns the manifest in a record, or `None` for another kind of resource.
    pub const fn of(record: &Record) -> Option<&Self> {
        if let Spec::Manifest(manifest) = &record.spec { Some(manifest) } else { None }
    }

    /// Returns the local name of the record for a Kubernetes object, such as `deployment-web`. `kind` is as in [`Self::kind`].
    pub fn record_name(kind: &str, name: &str) -> Result<LocalName> {
        fitting_name(&(record_prefix(kind) + name), PROJECT_NAME_MAX)
    }

    /// Returns the object's built-in kind. For a custom resource it returns the name of the definition, which contains a dot.
    pub fn kind(&self) -> &str {
        self.definition.as_deref().or_else(|| self.document["kind"].as_str()).unwrap_or_default()
    }

    /// Whether nothing that Roost runs depends on the object. Controllers write such objects all the time.
    pub fn is_passive(&self) -> bool {
        self.definition.is_some() || matches!(self.kind(), "Lease" | "Event")
    }

    /// Returns the object's Kubernetes name.
    pub fn name(&self) -> &str {
        self.document["metadata"]["name"].as_str().unwrap_or_default()
    }
}

/// Returns the start of the record names of a kind.
pub(crate) fn record_prefix(kind: &str) -> String {
    match kind.contains('.').then(|| fitting_name(kind, DEFINITION_PART_MAX)) {
        Some(Ok(short)) => format!("{CUSTOM_PREFIX}{}-", short.as_str()),
        _ => format!("{}-", kind.to_ascii_lowercase()),
    }
}

impl Resource for Manifest {
    fn redacted(&self) -> Self {
        let waiting = self.waiting.clone().map(|wait| ManifestWait { actor: None, job: None, ..wait });
        Self { confidential: self.confidential.as_ref().map(Secret::redacted), waiting, owners_writer: None, ..self.clone() }
    }

    fn secrets(&mut self) -> Vec<(String, &mut Secret)> {
        self.confidential.iter_mut().map(|secret| ("data".to_owned(), secret)).collect()
    }
}
