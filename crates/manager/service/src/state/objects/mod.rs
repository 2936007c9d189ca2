//! Objects of any kind, seen through their metadata: lists, labels and annotations, and the change feed.

mod changes;
pub(crate) mod edit;
pub(crate) mod members;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod visibility;

pub use visibility::{is_in_scope, is_per_project};

use admit::{Actor, access::Verb};
use api::{
    ClusterState, Error, Result,
    object::{MetadataPatch, ObjectKind, ObjectList, ObjectMeta, ObjectRef, Selector},
    view::ChangeSummary,
};
use cluster::Cluster;
use visibility::Filter;

/// The metadata of the cluster's objects. Cheap to clone.
#[derive(Clone)]
pub struct Objects {
    cluster: Cluster,
}

/// The part of a list of objects that a caller wants. The default is the whole list.
#[derive(Default)]
pub struct Search<'a> {
    /// A text that the names must contain.
    pub text: &'a str,
    pub offset: usize,
    pub limit: Option<usize>,
}

impl Objects {
    pub fn new(cluster: &Cluster) -> Self {
        Self { cluster: cluster.clone() }
    }

    /// Lists the stored objects of these kinds that match a selector. Without any kind, lists all that the actor may see.
    pub fn list(&self, actor: &Actor, kinds: &[ObjectKind], selector: &Selector) -> Result<ObjectList> {
        self.search(actor, kinds, selector, &Search::default())
    }

    /// Returns a part of [`Self::list`].
    pub fn search(&self, actor: &Actor, kinds: &[ObjectKind], selector: &Selector, search: &Search<'_>) -> Result<ObjectList> {
        let (filter, cached) = (Filter::new(actor, kinds)?, self.cluster.cached());
        let visible = filter.select(&cached).into_iter();
        let visible = visible.filter(|stored| api::project::local_name(&stored.name).contains(search.text));
        let objects = visible.filter_map(|stored| cached.state.metadata_of(&stored.reference()));
        let objects = objects.filter(|metadata| selector.matches(&metadata.labels));
        let objects = objects.skip(search.offset).take(search.limit.unwrap_or(usize::MAX)).collect();
        Ok(ObjectList { revision: cached.state.revision, objects })
    }

    /// Returns the metadata of one object, which may be one that is not stored, such as a job's instance.
    pub fn get(&self, actor: &Actor, object: &ObjectRef) -> Result<ObjectMeta> {
        let (filter, cached) = (Filter::new(actor, &[object.kind])?, self.cluster.cached());
        if object.kind != ObjectKind::Operation {
            check_in_scope(actor, object, &with_full_name(&cached.state, object))?;
        }
        let found = match mounted_volume(&cached.state, object)? {
            Some(metadata) => Ok(metadata),
            None => cached.state.find_metadata(&with_full_name(&cached.state, object)),
        };
        match found {
            Ok(metadata) if filter.accepts(&cached, &metadata) => Ok(metadata),
            Err(error) if object.kind != ObjectKind::Operation => Err(error),
            // A hidden operation looks like a missing one, and suggestions would name hidden ones.
            _ => Err(Error::not_found(format!("no {object}")).hint("see: roost operation list")),
        }
    }

    /// Changes an object's labels and annotations.
    pub async fn patch(&self, actor: &Actor, object: &ObjectRef, patch: &MetadataPatch, dry_run: bool) -> Result<ChangeSummary> {
        actor.may(if is_per_project(object.kind) { Verb::Deploy } else { Verb::Administer })?;
        let changed = self.cluster.transact(actor, dry_run, |txn| {
            let (asked, object) = (object, with_full_name(&txn.state(), object));
            check_in_scope(actor, asked, &object)?;
            if let Some(owner) = mounted_volume(&txn.state(), &object)?.and_then(|metadata| metadata.owner) {
                return Err(Error::conflict(format!("{object} has its metadata from {owner}, and it cannot be changed")));
            }
            edit::stage_patch(txn, &object, patch)?;
            let line =
                if txn.has_writes() { format!("change the metadata of {object}") } else { format!("{object} needs no change") };
            txn.note(line);
            Ok(())
        });
        changed.await
    }
}

/// Reports `asked` as missing if the object that it resolves to is outside the request's scope.
fn check_in_scope(actor: &Actor, asked: &ObjectRef, found: &ObjectRef) -> Result<()> {
    if is_in_scope(actor, found.kind, &found.name) { Ok(()) } else { Err(Error::not_found(format!("no {asked}"))) }
}

/// Returns the metadata of a volume that has no record, because a mount created it. Returns `None` for any other object.
fn mounted_volume(state: &ClusterState, object: &ObjectRef) -> Result<Option<ObjectMeta>> {
    if object.kind != ObjectKind::Volume || state.volumes.contains_key(&object.name) {
        return Ok(None);
    }
    let mut views = admit::volume::views_named(state, &object.name);
    if views.len() > 1 {
        return Err(Error::conflict(format!("several servers have a {object}, each with its own metadata"))
            .hint(format!("see: roost volume show {} --server <server>", object.name)));
    }
    Ok(views.pop().and_then(|view| view.metadata))
}

/// Completes an image's name, which users may write without its tag. Returns any other reference unchanged.
fn with_full_name(state: &ClusterState, object: &ObjectRef) -> ObjectRef {
    let image = (object.kind == ObjectKind::Image).then(|| admit::image::find(state, &object.name).ok()).flatten();
    image.map_or_else(|| object.clone(), |image| ObjectRef::new(ObjectKind::Image, &image.name))
}
