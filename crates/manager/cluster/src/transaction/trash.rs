//! Keeps what the data of deleted objects needs: the specs of containers, generated passwords, and the names of images. It is
//! part of every transaction, so it holds whichever entrance deletes an object.

use super::Transaction;
use api::{
    ClusterState, Result,
    cluster::index::WorkloadSpec,
    object::{ObjectKind, ObjectRef},
    trash::{ClusterPolicy, Definition, DefinitionKey, POLICY_KEY},
};
use plan::storage::{data_images::last_image, trash};
use std::{collections::BTreeSet, sync::Arc};

impl Transaction {
    /// Stages the definitions for the objects that the transaction deletes, and for the containers that it replaces.
    pub(super) fn keep_definitions(&mut self) -> Result<()> {
        let is_replaced = |name: &str| {
            let [old, new] = [&self.base, &self.staged].map(|cached| cached.state.containers.get(name).map(|spec| spec.created));
            old.is_some() && old != new
        };
        let written = self.writes.iter().filter_map(|(key, value)| Some((ObjectRef::of_store_key(key)?, value)));
        let gone = written
            .filter(|(object, value)| value.is_none() || object.kind == ObjectKind::Container && is_replaced(&object.name));
        let gone = Vec::from_iter(gone.map(|(object, _)| object));
        if gone.is_empty() {
            return Ok(());
        }
        let before = self.base.state.clone();
        for volume in BTreeSet::from_iter(gone.iter().flat_map(|object| trash::volumes_affected_by(&before, object))) {
            let passwords = trash::passwords_of(&before, &volume);
            let image = last_image(&before, &volume).map(str::to_owned);
            if !passwords.is_empty() || image.is_some() {
                let definition = Definition { passwords, image, ..trash::new_definition(&before, &volume, self.now) };
                self.put_at(DefinitionKey::Volume(&volume).key(), &definition)?;
            }
        }
        if self.actor.skips_trash {
            return self.discard_files(&before, &gone);
        }
        let mut containers =
            gone.iter().filter(|object| object.kind == ObjectKind::Container && before.trash_policy.settings.enabled);
        containers.try_for_each(|object| self.keep_container(&before, &object.name))
    }

    fn keep_container(&mut self, before: &ClusterState, name: &str) -> Result<()> {
        // A rename or a move takes the placement away, and the files with it.
        let placement = self.staged.state.container_plans.get(name).and_then(|plan| plan.placement.clone());
        let Some((spec, at)) = before.containers.get(name).zip(placement) else { return Ok(()) };
        if trash::is_disposable(before, &WorkloadSpec::Container(Arc::clone(spec))) || !at.belongs_to(spec.created) {
            return Ok(());
        }
        self.put_at(DefinitionKey::Instance(at.id).key(), &trash::container_definition(before, spec, &at.server, self.now))
    }

    /// Tells the servers to delete the files of these containers and jobs at once.
    fn discard_files(&mut self, before: &ClusterState, gone: &[ObjectRef]) -> Result<()> {
        let mut policy = ClusterPolicy::clone(&self.staged.state.trash_policy);
        for object in gone {
            let name = object.name.as_str();
            let of_job = before.job_plans.get(name).filter(|_| object.kind == ObjectKind::Job);
            let of_container = self.staged.state.container_plans.get(name).filter(|_| object.kind == ObjectKind::Container);
            let placements = of_job.into_iter().flat_map(|plan| plan.placements.iter());
            for at in placements.chain(of_container.and_then(|plan| plan.placement.as_ref())) {
                policy.discarded.entry(at.server.clone()).or_default().insert(at.id);
            }
        }
        if policy == *self.staged.state.trash_policy { Ok(()) } else { self.put_at(POLICY_KEY, &policy) }
    }
}
