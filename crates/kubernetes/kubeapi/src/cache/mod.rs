//! The cache of encoded objects. Requests load and refresh it, so it has no objects and no timer while the API is unused.
//!
//! It holds no Secret's data and is not redacted. The module `present` adapts each object to its reader.

mod collection;
mod entry;

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;

use admit::access::Actor;
use api::{collections::Order as _, project::ProjectId};
use base::supervise::Scope;
use kubemap::status::Item;
use kubeobject::{Failure, Kind, Reason, Result};
use serde_json::Value;
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::Call;
pub use collection::{Change, Collection, expired};
pub use entry::{Entry, selectable_fields, set_version};

/// A project that a request reads.
pub struct Source {
    pub project: ProjectId,
    /// The namespace, which is empty for a kind that has none.
    pub namespace: String,
    /// The caller, with its role in the project.
    pub actor: Actor,
}

impl Source {
    /// Returns the projects that a request names and may read, in order of namespace.
    pub fn all(call: &Call) -> Vec<Arc<Self>> {
        let kind = call.target.resource.kind;
        let mut projects = if kind != Kind::Namespace {
            call.services.manifests.readable_projects(&call.actor, kind)
        } else {
            vec![(ProjectId::DEFAULT, String::new(), call.actor.clone())]
        };
        projects.retain(|(_, namespace, _)| call.target.namespace.as_ref().is_none_or(|named| named == namespace));
        projects.order_by(|a, b| a.1.cmp(&b.1));
        projects.into_iter().map(|(project, namespace, actor)| Arc::new(Self { project, namespace, actor })).collect()
    }
}

/// A cached object and its project.
pub struct Found {
    pub source: Arc<Source>,
    pub entry: Arc<Entry>,
}

impl Found {
    pub fn new(source: &Arc<Source>, entry: &Arc<Entry>) -> Self {
        Self { source: Arc::clone(source), entry: Arc::clone(entry) }
    }
}

/// The collections of the kinds that have been requested. Clones share them.
#[derive(Clone, Default)]
pub struct Cache(Arc<Mutex<BTreeMap<Kind, Arc<Mutex<Collection>>>>>);

impl Cache {
    /// Locks a collection without refreshing it. Metrics differ with every request, so each gets an empty collection.
    pub async fn lock(&self, kind: Kind) -> OwnedMutexGuard<Collection> {
        let empty = || Arc::new(Mutex::new(Collection::new(kind)));
        let collection =
            if is_metrics(kind) { empty() } else { Arc::clone(self.0.lock().await.entry(kind).or_insert_with(empty)) };
        collection.lock_owned().await
    }

    /// Locks the collection of a request's kind, and brings these projects up to date.
    pub async fn current(&self, call: &Call, sources: &[Arc<Source>]) -> Result<OwnedMutexGuard<Collection>> {
        let kind = call.target.resource.kind;
        let mut collection = self.lock(kind).await;
        // The state is read under the lock, so that no object gets the version of a later revision than it shows.
        let namespaces = call.namespaces();
        let mut stale = Vec::new();
        for source in sources {
            let namespace = namespaces.view(&source.actor, kind);
            if !namespace.exists() {
                stale.push((Arc::clone(source), Some(Vec::new())));
            } else if let Some(objects) = namespace.observe(&call.services).await {
                stale.push((Arc::clone(source), Some(objects)));
            } else if !collection.is_current(namespace) {
                stale.push((Arc::clone(source), None));
            }
        }
        collection.begin(&namespaces, sources.iter().map(|source| source.project));
        if stale.is_empty() {
            return Ok(collection);
        }
        if !is_metrics(kind) && !std::mem::replace(&mut collection.is_swept, true) {
            call.services.scope.job(self.clone().sweep(kind));
        }
        let refreshed = Scope::blocking(move || {
            for (source, objects) in &stale {
                let namespace = namespaces.view(&source.actor, kind);
                let items = match objects {
                    Some(objects) => objects.iter().map(item).collect(),
                    None if collection.update_changed(namespace) => continue,
                    None => namespace.list(),
                };
                collection.update(namespace, items);
            }
            collection
        });
        refreshed.await.map_err(|why| Failure::new(Reason::InternalError, why))
    }

    async fn sweep(self, kind: Kind) {
        loop {
            tokio::time::sleep(collection::MAX_IDLE / 4).await;
            if !self.lock(kind).await.drop_unused() {
                return;
            }
        }
    }
}

pub const fn is_metrics(kind: Kind) -> bool {
    matches!(kind, Kind::PodMetrics | Kind::NodeMetrics)
}

fn item(object: &Value) -> Item<'_> {
    Item {
        name: object["metadata"]["name"].as_str().unwrap_or_default().to_owned(),
        fingerprint: BuildHasherDefault::<DefaultHasher>::default().hash_one(object),
        render: Box::new(move || object.clone()),
    }
}
