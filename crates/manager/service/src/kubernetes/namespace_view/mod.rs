//! The view of the cluster state that the Kubernetes API receives.
//!
//! Like [`crate::state::scoped`], it holds the whole state privately. Its objects do not depend on the caller's role, because requests
//! share them through a cache, so they must still be redacted for each reader.

mod custom;
mod events;
mod metrics;

pub use custom::{CustomChanges, CustomSource};

use crate::Services;
use admit::Actor;
use api::{
    Name,
    cluster::store_key,
    project::{ProjectId, Projects},
    resource::{self, Manifest, Spec},
};
use cluster::{CachedState, clock};
use kubemap::status::{self, CustomObjects, Item, PodRef, Snapshot, Terminating};
use kubeobject::{Kind, custom::Definition};
use serde_json::Value;
use std::sync::Arc;
use wire::identity::Identity;

/// The cluster at one revision. One request can cover several namespaces, and takes the view of each from here.
#[derive(Default)]
pub struct Namespaces(CachedState, Option<Arc<Identity>>);

/// The projects that [`Namespaces::detect_deletion`] saw last.
#[derive(Default)]
pub struct KnownProjects(Projects);

impl Namespaces {
    pub fn read(services: &Services) -> Self {
        Self(services.cluster.cached(), Some(services.tokens.manager_identity()))
    }

    /// Returns the store's revision.
    pub fn revision(&self) -> u64 {
        self.0.state.revision
    }

    /// Returns the definitions of all custom kinds, which every caller may read.
    pub fn definitions(&self) -> Vec<Definition> {
        admit::custom::definitions(&self.0.state)
    }

    pub fn definition(&self, name: &str) -> Option<Definition> {
        admit::custom::definition(&self.0.state, name)
    }

    /// Brings `known` up to date, and returns whether one of its projects has been deleted.
    pub fn detect_deletion(&self, known: &mut KnownProjects) -> bool {
        let projects = &self.0.state.projects;
        let before = std::mem::replace(&mut known.0, projects.clone());
        !before.is_same(projects) && before.all().any(|project| projects.get(project.id).is_none())
    }

    /// Returns the view of one kind in the actor's project. The kinds without namespaces belong to the default project.
    pub fn view(&self, actor: &Actor, kind: Kind) -> NamespaceView<'_> {
        let state = &self.0.state;
        let own = kind.preferred().is_namespaced.then_some(actor.scope.project());
        let namespace = own.and_then(|project| state.projects.name_of(project)).unwrap_or_default();
        let snapshot = Snapshot { state, project: own.unwrap_or(ProjectId::DEFAULT), namespace, now: clock::now() };
        NamespaceView { cached: &self.0, authority: self.1.as_ref().map_or("", |own| &own.authority), snapshot, kind }
    }
}

/// The objects of one kind in one namespace.
#[derive(Clone, Copy)]
pub struct NamespaceView<'a> {
    cached: &'a CachedState,
    /// The trusted CAs in PEM.
    authority: &'a str,
    snapshot: Snapshot<'a>,
    kind: Kind,
}

impl<'a> NamespaceView<'a> {
    pub fn project(self) -> ProjectId {
        self.snapshot.project
    }

    /// Returns [`CachedState::sequence`].
    pub fn sequence(self) -> u64 {
        self.cached.sequence
    }

    /// Whether the project still exists.
    pub fn exists(self) -> bool {
        self.project().is_default() || self.cached.state.projects.get(self.project()).is_some()
    }

    /// Returns the objects that follow from the cluster state, ordered by name.
    pub fn list(self) -> Vec<Item<'a>> {
        let mut items = status::list(self.snapshot, self.kind);
        if self.kind == Kind::ConfigMap {
            status::in_cluster::add_authority(&mut items, self.authority);
        }
        items
    }

    /// For a custom kind, returns what [`Self::custom_changes`] of a later view compares with.
    pub fn custom_source(self) -> Option<CustomSource> {
        let version = CustomObjects::new(self.snapshot, self.kind)?.version;
        Some(CustomSource { records: self.snapshot.state.records.clone(), version })
    }

    /// Returns how the objects of a custom kind have changed, or `None` if all must be listed again.
    pub fn custom_changes(self, since: &CustomSource) -> Option<CustomChanges<'a>> {
        since.changes(&CustomObjects::new(self.snapshot, self.kind)?, &self.snapshot.state.records)
    }

    /// Returns the objects of a kind that changes while the cluster state does not, or `None` for any other kind.
    pub async fn observe(self, services: &Services) -> Option<Vec<Value>> {
        Some(match self.kind {
            Kind::Event => events::list(&services.cluster, self.snapshot).await,
            Kind::NodeMetrics => metrics::nodes(self.snapshot),
            Kind::PodMetrics => metrics::pods(services, self.snapshot).await,
            Kind::HorizontalPodAutoscaler => self.autoscalers(services),
            _ => return None,
        })
    }

    fn autoscalers(self, services: &Services) -> Vec<Value> {
        let (state, items) = (self.snapshot.state, self.list().into_iter());
        items.map(|one| status::with_load(self.snapshot, (one.render)(), |job| services.autoscalers.status(state, job))).collect()
    }

    pub fn find_pod(self, name: &str) -> Option<PodRef> {
        status::find_pod(self.snapshot, name)
    }

    /// Calls [`Terminating::begin`] for a pod that this namespace has listed before.
    pub fn begin_terminating(self, pod: &mut Value) -> Option<Terminating> {
        Terminating::begin(self.snapshot.state, pod, self.snapshot.now)
    }

    pub fn is_stopping(self, pod: &Terminating) -> bool {
        pod.continues(self.snapshot.state)
    }

    /// Returns an object's stored manifest, if it has one.
    pub fn manifest(self, name: &str) -> Option<&'a Manifest> {
        let record = self.snapshot.state.records.get(resource::Kind::Manifest, &self.record_name(name)?)?;
        let Spec::Manifest(manifest) = &record.spec else { return None };
        Some(manifest)
    }

    /// Returns the revision at which an object's manifest was last written.
    pub fn stored_revision(self, name: &str) -> Option<u64> {
        self.cached.revisions.get(&format!("{}manifest/{}", store_key::RESOURCES, self.record_name(name)?.as_str())).copied()
    }

    fn record_name(self, name: &str) -> Option<Name> {
        Manifest::record_name(self.kind.record_key(), name).ok()?.stored(self.project()).ok()
    }
}
