//! One project's view of the cluster state, and its stored manifests.

pub(crate) mod marks;

use api::object::{ObjectKind, ObjectMeta, ObjectRef, Uid};
use api::project::ProjectId;
use api::resource::{self, Manifest, Record, Spec, Vservice};
use api::{ClusterState, Name, Timestamp, reader::Reader};
use kubeobject::Kind;
use serde_json::Value;

use crate::document::{Identity, fingerprint};
use crate::names;
use marks::FormerIdentity;

/// The cluster state as one namespace sees it at one time.
#[derive(Clone, Copy)]
pub struct Snapshot<'a> {
    pub state: &'a ClusterState,
    pub project: ProjectId,
    pub namespace: &'a str,
    pub now: Timestamp,
}

/// A stored manifest.
#[derive(Clone, Copy)]
pub(crate) struct Stored<'a> {
    pub kind: Kind,
    pub record: &'a Record,
    pub manifest: &'a Manifest,
}

impl<'a> Stored<'a> {
    pub fn of(record: &'a Record) -> Option<Self> {
        let Spec::Manifest(manifest) = &record.spec else { return None };
        Some(Self { kind: Kind::parse(manifest.kind())?, record, manifest })
    }

    pub fn object(self) -> ObjectRef {
        ObjectRef::new(resource::Kind::Manifest, &self.record.name)
    }

    pub fn spec(self) -> &'a Value {
        &self.manifest.document["spec"]
    }

    pub fn metadata(self) -> &'a Value {
        &self.manifest.document["metadata"]
    }

    pub fn generation(self) -> u64 {
        self.metadata()["generation"].as_u64().unwrap_or(1)
    }

    /// Returns a value that changes with the document, and that does not cost more for a large one.
    pub fn version(self) -> u64 {
        let revision = self.manifest.revisions.last().map(|revision| revision.number);
        fingerprint(&(self.record.generation, self.record.changed, revision, self.manifest.waiting.is_some()))
    }

    pub fn identity(self, snapshot: Snapshot<'_>) -> Identity {
        if self.kind == Kind::Namespace {
            return snapshot.namespace_identity(self.manifest.name());
        }
        let (object, created) = (self.object(), self.record.created);
        let may_be_derived = matches!(self.kind, Kind::PersistentVolumeClaim | Kind::PersistentVolume);
        let former = may_be_derived.then(|| FormerIdentity::of(snapshot.state, &object)).flatten();
        let (uid, created) = former.map_or_else(|| (snapshot.uid(&object, created), created), |one| (one.uid, one.created));
        Identity { kind: self.kind, name: self.manifest.name().to_owned(), uid, created }
    }
}

impl<'a> Snapshot<'a> {
    /// Returns the view of another namespace, if that exists.
    pub(crate) fn in_namespace(self, name: &str) -> Option<Self> {
        let project = self.state.projects.id_of(name)?;
        Some(Self { project, namespace: self.state.projects.name_of(project)?, ..self })
    }

    fn project_of(self, kind: Kind) -> ProjectId {
        if kind.preferred().is_namespaced { self.project } else { ProjectId::DEFAULT }
    }

    pub(crate) fn manifests(self, kind: Kind) -> impl Iterator<Item = Stored<'a>> {
        Manifest::all(self.state, self.project_of(kind), kind.record_key()).filter_map(|(record, _)| Stored::of(record))
    }

    pub(crate) fn all_manifests(self) -> impl Iterator<Item = Stored<'a>> {
        Manifest::built_in(self.state, self.project).filter_map(|record| Stored::of(record))
    }

    pub(crate) fn manifest(self, kind: Kind, name: &str) -> Option<Stored<'a>> {
        let name = Manifest::record_name(kind.record_key(), name).ok()?.stored(self.project_of(kind)).ok()?;
        Stored::of(self.state.records.get(resource::Kind::Manifest, &name)?)
    }

    /// Returns the virtual service of a Service, with its stored name.
    pub(crate) fn vservice(self, service: Stored<'_>) -> Option<(&'a Name, &'a Vservice)> {
        let name = names::object(service.manifest.name()).ok()?.stored(self.project).ok()?;
        let record = self.state.records.get(resource::Kind::Vservice, &name)?;
        Some((&record.name, Vservice::of(record)?))
    }

    pub(crate) fn metadata(self, object: &ObjectRef) -> Option<&'a ObjectMeta> {
        self.state.metadata.get(&object.path()).map(AsRef::as_ref)
    }

    /// Returns an object's UID, which is derived if it has no stored metadata.
    pub(crate) fn uid(self, object: &ObjectRef, created: Timestamp) -> Uid {
        self.metadata(object).map_or_else(|| Uid::random([0; 16]).derive(&object.path(), created.0), |metadata| metadata.uid)
    }

    /// Returns a namespace's identity, which stays the same when its manifest or the default project is stored later.
    pub(crate) fn namespace_identity(self, name: &str) -> Identity {
        let projects = &self.state.projects;
        let project = projects.id_of(name).filter(|id| !id.is_default()).and_then(|id| projects.get(id));
        let founded = self.state.cluster.as_ref().map(|cluster| cluster.created).unwrap_or_default();
        let (uid, created) = match project {
            Some(project) => (self.uid(&ObjectRef::new(ObjectKind::Project, name), project.created), project.created),
            None => (self.uid(&ObjectRef::cluster(), founded).derive(name, 0), founded),
        };
        Identity { kind: Kind::Namespace, name: name.to_owned(), uid, created }
    }

    /// Returns the first line of a message, with local names and without the names of other projects' objects. Further lines
    /// quote logs, which not every reader of a status may see.
    pub fn message(self, message: &str) -> String {
        Reader::of_project(self.project).translate(message.lines().next().unwrap_or_default()).into_owned()
    }
}
