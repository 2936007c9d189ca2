//! Keeps the metadata of the objects in a transaction in step with them.

use super::Transaction;
use crate::{CachedState, codec::encode};
use api::{
    Error, Name, Result,
    cluster::app::AppRecord,
    collections::CollectMap as _,
    object::{ObjectKind, ObjectMeta, ObjectRef, Uid},
    project::ProjectId,
    resource::Record,
    volume::Volume,
};
use std::sync::Arc;
use wire::certificates::site::split_url;

impl Transaction {
    /// Changes the labels, annotations or owner of a stored or staged object. The other fields of the metadata cannot be changed.
    pub fn edit_metadata(&mut self, object: &ObjectRef, edit: impl FnOnce(&mut ObjectMeta)) -> Result<()> {
        let Some(before) = self.stored_metadata(object) else {
            let owner = self.view().state.find_metadata(object)?.owner.map_or("its owner".to_owned(), |owner| owner.to_string());
            return Err(Error::conflict(format!("{object} has its metadata from {owner}, and it cannot be changed")));
        };
        let mut edited = before.clone();
        edit(&mut edited);
        let after = ObjectMeta { labels: edited.labels, annotations: edited.annotations, owner: edited.owner, ..before.clone() };
        if after == before { Ok(()) } else { self.stage_metadata(object, after) }
    }

    /// Makes one stored or staged object the owner of another.
    pub fn set_owner(&mut self, object: &ObjectRef, owner: &ObjectRef) -> Result<()> {
        let owner = self.view().state.find_metadata(owner)?.reference();
        self.edit_metadata(object, |metadata| metadata.owner = Some(owner))
    }

    /// Stages the metadata of an object that has just been staged, or its deletion if the object no longer `exists`.
    pub(crate) fn update_metadata(&mut self, object: &ObjectRef, exists: bool) -> Result<()> {
        if !exists {
            return self.stage(&object.metadata_key(), None);
        }
        // A resource's record counts its own versions, and the metadata shows the same number.
        let own = record_of(&self.staged, object).map(|record| record.generation);
        let Some(current) = self.stored_metadata(object) else {
            let created = self.staged.state.spec_created(object).unwrap_or(self.now);
            let fresh = ObjectMeta::new(object, Uid::random(base::env::random_bytes()), created);
            let id = if object.kind == ObjectKind::Operation { self.actor.scope.project() } else { ProjectId::of(&object.name) };
            let project = self.staged.state.project_in_metadata(id);
            return self.stage_metadata(object, ObjectMeta { generation: own.unwrap_or(1), project, ..fresh });
        };
        // An object that is staged several times in one transaction gains one generation.
        let before = self.base.state.metadata.get(&object.path()).filter(|before| before.uid == current.uid);
        match before.map(|before| before.generation) {
            Some(_) if is_same(&self.base, &self.staged, object) => Ok(()),
            before => {
                let generation = own.unwrap_or(before.unwrap_or(0) + 1);
                self.stage_metadata(object, ObjectMeta { generation, ..current })
            }
        }
    }

    /// Returns the installed app that has a container or database of this name.
    pub(crate) fn app_with_part(&self, name: &str) -> Option<Name> {
        let has_part = |app: &&Arc<AppRecord>| app.parts.iter().any(|part| part.container.as_str() == name);
        self.staged.state.apps.values().find(has_part).map(|app| app.name.clone())
    }

    /// Returns the installed app that has published a site, unless the site has another owner.
    pub(crate) fn app_with_site(&self, site: &ObjectRef) -> Option<Name> {
        let (state, host) = (&self.staged.state, ProjectId::split(&site.name).1);
        let entries = state.site_entries(&site.name).into_iter();
        let mut apps = entries.filter_map(|(_, entry)| state.apps.get(entry.backend.split_once(".app:")?.0));
        let app = apps.find(|app| app.url.as_deref().is_some_and(|url| split_url(url).0 == host))?;
        self.stored_metadata(site)?.owner.is_none().then(|| app.name.clone())
    }

    fn stored_metadata(&self, object: &ObjectRef) -> Option<ObjectMeta> {
        self.staged.state.metadata.get(&object.path()).map(|metadata| ObjectMeta::clone(metadata))
    }

    fn stage_metadata(&mut self, object: &ObjectRef, metadata: ObjectMeta) -> Result<()> {
        // The cache fills in the revision, which is not known before the commit.
        self.stage(&object.metadata_key(), Some(encode(&ObjectMeta { revision: 0, ..metadata })?))
    }
}

/// Returns the record of an object that is a resource.
pub(super) fn record_of<'a>(cached: &'a CachedState, object: &ObjectRef) -> Option<&'a Arc<Record>> {
    let ObjectKind::Other(kind) = object.kind else { return None };
    cached.state.records.get(kind, &object.parsed_name()?)
}

/// Returns a volume without the times of its copies. Every round of replication changes them, so they do not count as a change.
fn without_copy_times(volume: &Arc<Volume>) -> Volume {
    Volume { copies: volume.copies.keys().map(|server| (server.clone(), None)).collect_map(), ..Volume::clone(volume) }
}

/// Whether an object is the same in both states.
fn is_same(before: &CachedState, after: &CachedState, object: &ObjectRef) -> bool {
    let (old, new, name) = (&before.state, &after.state, object.name.as_str());
    match object.kind {
        ObjectKind::Cluster => old.cluster == new.cluster,
        ObjectKind::Server => old.servers.get(name) == new.servers.get(name),
        ObjectKind::Job => old.jobs.get(name) == new.jobs.get(name),
        ObjectKind::Container => old.containers.get(name) == new.containers.get(name),
        ObjectKind::Image => old.images.get(name) == new.images.get(name),
        ObjectKind::Volume => old.volumes.get(name).map(without_copy_times) == new.volumes.get(name).map(without_copy_times),
        ObjectKind::App => old.apps.get(name) == new.apps.get(name),
        ObjectKind::Operation => before.operations.get(name) == after.operations.get(name),
        ObjectKind::Stack => before.stacks.get(name) == after.stacks.get(name),
        ObjectKind::Project => new.projects.id_of(name).is_some_and(|id| old.projects.get(id) == new.projects.get(id)),
        ObjectKind::User => old.users.get(name) == new.users.get(name),
        // What a token grants never changes. Only its uses are counted.
        ObjectKind::Token => true,
        ObjectKind::Site => old.site_entries(name) == new.site_entries(name),
        ObjectKind::Other(_) => record_of(before, object) == record_of(after, object),
    }
}
