//! The requests that change and compare stacks.

use super::power::StackStartRules;
use crate::{
    Span, json,
    object::{ObjectKind, ObjectRef},
    project::ProjectId,
    reader::{Reader, content},
    resource::{Kind, Spec},
    spec::{ContainerDefinition, JobDefinition},
    view::{Login, PullPolicy},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A request to make a stack equal to a list of objects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StackRequest {
    /// The stack's objects, in any order. There may be at most 2,000.
    pub objects: Vec<StackObject>,
    /// Objects of the stack that stay as they are although `objects` lacks them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keep: Vec<ObjectRef>,
    /// Adds to `keep` the Compose services that `objects` lacks, and everything that they use. Default: they are removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep_services: Option<KeptServices>,
    /// Volumes and networks that the objects use, but that do not belong to the stack.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub external: Vec<ExternalObject>,
    /// The names that the change adds to the stack's reservations.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub names: Option<super::names::StackNames>,
    /// Whether the stack's name comes from a directory, and not from the user. Kubernetes manifests that would replace all of the
    /// stack's objects are then refused.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub implied_name: bool,
    /// How jobs with persistent templates are started.
    #[serde(default, skip_serializing_if = "StackStartRules::is_default")]
    pub start: StackStartRules,
    /// Listed jobs that get a new revision even if their templates are the same, so that their instances are replaced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recreate: Vec<crate::Name>,
    /// Listed jobs, each with the jobs that it depends on. If the change succeeds and has replaced one of those, but not the job
    /// itself, a running job is restarted. The operation's result lists these jobs as `restarted`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub restart_after: BTreeMap<crate::Name, Vec<crate::Name>>,
    /// Also removes the volumes, databases and system containers that have left the stack, with their data.
    #[serde(default)]
    pub remove_data: bool,
    /// Undoes the change unless it is confirmed within this time after its workloads have become healthy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirm_within: Option<Span>,
    /// When to fetch an image.
    #[serde(default)]
    pub pull: PullPolicy,
    /// The credentials for pulling images, by registry as it appears in image names.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub logins: BTreeMap<String, Login>,
    /// In a dry run: images that the client will build, which are therefore not pulled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub building: Vec<String>,
    /// Applies the objects only if the stack has this revision, which is 0 for a new stack. Default: no condition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_revision: Option<u32>,
    /// What Autopilot has generated the objects from. With an origin, the request is refused if it would adopt a job, or replace
    /// workloads of another origin. Default: no condition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<StackOrigin>,
    /// The files from which the objects were read. They are stored encrypted with the revision.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<super::StackSource>,
}

/// Which services of a Compose project stay as they are, although a request does not list them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KeptServices {
    /// The names of all services in the project's files, including the disabled ones. Any other service is an orphan.
    pub declared: Vec<String>,
    /// Removes the orphans. Otherwise they stay, and the plan has a warning for each.
    #[serde(default)]
    pub remove_orphans: bool,
    /// Whether the request has only some of the enabled services. The stack's sites, web servers and backups then stay too.
    #[serde(default)]
    pub partial: bool,
}

/// The origin of a generated stack, and what the stack may replace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StackOrigin {
    /// The source, such as `image nginx`. It is compared with the annotation `autopilot/source` of the stack's jobs.
    pub source: String,
    /// Allows the stack to have been generated from another source.
    #[serde(default)]
    pub replace: bool,
    /// Allows a stack that was not generated, if the templates of all its jobs and containers have a label with this key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub take_over_label: Option<String>,
    /// The image that was built for the stack, which the revision records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub build: Option<super::StackBuild>,
    /// The first line of the message of the build's commit, which the revision records too.
    #[serde(default, skip_serializing_if = "Option::is_none", serialize_with = "content::user_text")]
    pub commit_subject: Option<String>,
}

impl StackOrigin {
    /// The annotation that marks the main job of a generated stack, and holds its source.
    pub const ANNOTATION: &str = "autopilot/source";
}

/// An object that a stack uses but does not own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ExternalObject {
    /// The object's kind.
    pub kind: ExternalKind,
    /// The object's name in the cluster.
    pub name: String,
    /// Where the object is declared, such as `compose.yaml:12:3`. Errors about the object begin with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
}

/// The kind of an external object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ExternalKind {
    /// A volume, which must exist.
    Volume,
    /// A network, which is created without an owner if it is missing.
    Network,
}

/// One object of a stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StackObject {
    /// The object's kind: `job`, `container`, `volume`, `site`, or a kind of resource other than `share` and `pool`.
    pub kind: ObjectKind,
    /// The object's name in the cluster.
    pub name: String,
    /// The object without its name. For a job this is a `JobDefinition`, for a container a `ContainerDefinition`, for a volume a
    /// `NewVolume`, and for a resource the body of its `PUT` route. A secret without a value refers to one that exists. A site has
    /// `backend`, and for HTTPS `self_signed`, `tls` or `acme`. A manifest has only `document`.
    #[serde(serialize_with = "content::sensitive")]
    pub spec: serde_json::Value,
    /// The object's labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty", serialize_with = "content::user_text")]
    pub labels: BTreeMap<String, String>,
    /// The object's annotations.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty", serialize_with = "content::user_text")]
    pub annotations: BTreeMap<String, String>,
    /// Where the object is written, such as `compose.yaml:12:3`. Errors about the object begin with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
}

impl StackObject {
    /// Creates an object without labels, annotations or source.
    pub fn new(kind: impl Into<ObjectKind>, name: impl Into<String>, spec: serde_json::Value) -> Self {
        Self { kind: kind.into(), name: name.into(), spec, labels: BTreeMap::new(), annotations: BTreeMap::new(), source: None }
    }

    /// Returns the object with the names that its project's users know. The spec is decoded for this, because only its type says
    /// which of its strings are names and which are users' text.
    pub fn with_local_names(&self) -> Self {
        let reader = Reader::of_project(ProjectId::of(&self.name));
        if reader.project.is_default() {
            return self.clone();
        }
        let typed = match self.kind {
            ObjectKind::Job => json::from_value::<JobDefinition>(&self.spec).and_then(|spec| reader.to_value(&spec)),
            ObjectKind::Container => json::from_value::<ContainerDefinition>(&self.spec).and_then(|spec| reader.to_value(&spec)),
            ObjectKind::Other(Kind::Manifest) => Ok(self.spec.clone()),
            ObjectKind::Other(kind) => json::from_value::<Spec>(serde_json::json!({"kind": kind, "spec": self.spec}))
                .and_then(|spec| Ok(reader.to_value(&spec)?["spec"].take())),
            _ => reader.to_value(&self.spec),
        };
        let spec = typed.or_else(|_| reader.to_value(&self.spec)).unwrap_or_default();
        Self { name: reader.translate(&self.name).into_owned(), spec, ..self.clone() }
    }

    /// Returns the reference to the object by its name.
    pub fn reference(&self) -> ObjectRef {
        ObjectRef::new(self.kind, &self.name)
    }
}

/// A request to return a stack to the content of an earlier revision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct UndoRequest {
    /// The revision to restore. Default: the last successful one before the current one. If a change is still in progress or waits
    /// for its confirmation, the default cancels it.
    pub revision: Option<u32>,
    /// Undoes this change in turn unless it is confirmed within this time.
    pub confirm_within: Option<Span>,
}

/// The query parameters for deleting a stack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct StackDeleteQuery {
    /// Also removes the stack's volumes, databases and system containers, with their data.
    pub remove_data: bool,
    /// Only reports what would be done.
    pub dry_run: bool,
}

/// The query parameters for comparing two states of a stack.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct DiffQuery {
    /// The earlier revision. Default: the current one.
    pub from: Option<u32>,
    /// The later revision. Default: the objects as they are now, which shows the changes that were made by hand.
    pub to: Option<u32>,
}
