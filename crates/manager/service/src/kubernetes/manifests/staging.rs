//! Stages a valid document with its objects, for a client's write or for a stack.

use super::{
    Manifests, affects_ingresses, claims, lifecycle,
    objects::{Objects, stage_pruning},
    obstacle::Obstacle,
    revisions, safeguards,
    stored::{ManifestId, set},
};
use crate::kubernetes::errors::failure;
use crate::workloads::jobs::{self, DefineMode};
use admit::Actor;
use api::{ClusterState, Error, Result, cluster::event::EventReason, resource::Manifest, volume::Volume};
use cluster::Transaction;
use kubemap::{claims::default_class, finalizers::is_terminating};
use kubeobject::{Failure, Kind};
use serde_json::Value;
use tokio::sync::MutexGuard;

/// How a stack stages a manifest. It has fetched the images and prepared the volume.
#[derive(Clone, Copy)]
pub(crate) struct Staging<'a> {
    /// Whether the stack returns to a manifest that it had before.
    pub restores: bool,
    /// The result of [`Manifests::prepare_claim`].
    pub volume: Option<&'a Volume>,
}

/// A valid document with its objects.
pub(super) struct Admitted<'a> {
    pub document: Value,
    pub objects: Objects,
    /// The document that it replaces.
    pub current: Option<&'a Value>,
}

impl<'a> Admitted<'a> {
    pub fn new(state: &ClusterState, id: &ManifestId, mut document: Value, current: Option<&'a Value>) -> Result<Self, Failure> {
        safeguards::check_write(state, id, &document, current)?;
        if id.kind == Kind::PersistentVolumeClaim && current.is_none() && document["spec"]["volumeName"].is_null() {
            let annotated = document["metadata"]["annotations"]["volume.beta.kubernetes.io/storage-class"].as_str();
            let class = document["spec"]["storageClassName"].as_str().or(annotated).or_else(|| default_class(id.snapshot(state)));
            let class = class.map_or(Value::Null, Value::from);
            set(&mut document, &["spec", "storageClassName"], class);
        }
        lifecycle::apply_default_class(state, id, &mut document);
        let mut objects = Objects::compile(state, id, &document)?;
        objects.check_owners(state).and_then(|()| objects.allocate(state, &mut document)).map_err(failure)?;
        Ok(Self { document, objects, current })
    }
}

impl Manifests {
    /// Stages a manifest with its objects, or with what they wait for, and returns the warnings. An unchanged manifest keeps its
    /// wait. A stack writes its own summary, and is not warned again about the fields of an unchanged manifest.
    pub(super) fn stage_admitted(
        &self,
        txn: &mut Transaction,
        admitted: Admitted<'_>,
        stack: Option<Staging<'_>>,
    ) -> Result<Vec<String>> {
        let Admitted { mut document, mut objects, current } = admitted;
        if let Some(job) = objects.compiled.job.as_mut().filter(|_| stack.is_some()) {
            // A stack goes back as a whole when one of its rollouts fails.
            job.definition.update.no_rollback = false;
        }
        let (state, id) = (txn.state(), &objects.id);
        if id.kind == Kind::PersistentVolumeClaim && current.is_none() {
            safeguards::check_slot(&state, txn.actor(), id)?;
        }
        if current.is_none() {
            txn.actor().may_create(&state)?;
        }
        super::grants::remove_mark(id, &mut document);
        let (before, revisions) = (id.manifest(&state), revisions::advance(&state, id, &mut document, txn.now()));
        let mut manifest = match before.filter(|_| current == Some(&document)) {
            Some(unchanged) => unchanged.clone(),
            None => Manifest { revisions, waiting: None, ..self.stored_form(document, None)? },
        };
        let is_written = stack.is_none_or(|how| !how.restores) || before != Some(&manifest);
        manifest.by_administrator |= is_written && id.kind == Kind::Ingress && txn.actor().is_admin();
        let ineffective = super::grants::admit(txn, id, &mut manifest, stack.is_some_and(|how| how.restores))?;
        let mut warnings = lifecycle::prepare(txn, id, &mut manifest, stack.is_some())?;
        if let Some(current) = current.filter(|current| objects.compiled.job.is_some() && is_terminating(current)) {
            return lifecycle::stage_terminating_workload(txn, id, manifest, current).map(|()| warnings);
        }
        let obstacle = objects.obstacle(&state, stack.is_some());
        manifest.waiting = obstacle.as_ref().map(|obstacle| objects.wait(txn, obstacle, manifest.waiting.take()));
        let is_changed = id.stage(txn, manifest)?;
        warnings.extend(ineffective);
        let (verb, reason) = if before.is_some() { ("change", EventReason::Changed) } else { ("create", EventReason::Created) };
        if is_changed && !id.is_passive() {
            txn.event(id.object(), reason, format!("{verb}d"));
        }
        if stack.is_some() {
            warnings.extend(obstacle.iter().map(|obstacle| format!("it waits: {}", obstacle.message())));
        } else {
            txn.note(if is_changed { format!("{verb} {}", id.object()) } else { format!("{} needs no change", id.object()) });
            txn.notes(obstacle.iter().map(|obstacle| format!("{} waits: {}", id.object(), obstacle.message())));
        }
        if before.is_some() {
            stage_pruning(txn, id, &objects.references())?;
        }
        match &obstacle {
            Some(obstacle) => stage_waiting(txn, &objects, obstacle, stack)?,
            None => self.stage_ready(txn, &objects, stack)?,
        }
        if is_changed || stack.is_none() {
            warnings.extend(objects.compiled.warnings);
            if affects_ingresses(id.kind) {
                warnings.extend(self.stage_ingresses(txn, id.project())?);
            }
        }
        Ok(warnings)
    }

    /// Checks the quota before a server enlarges a claim's volume. The caller holds the guard until it has stored the volume, so
    /// that claims which were accepted together cannot allocate more than the quota.
    pub(super) async fn reserve_space(&self, actor: &Actor, objects: &Objects) -> Result<Option<MutexGuard<'_, ()>>> {
        if objects.obstacle(&self.cluster.state(), false) != Some(Obstacle::Volume) {
            return Ok(None);
        }
        let turn = self.allocating.lock().await;
        self.cluster.transact(actor, true, |txn| objects.rehearse(txn, &Obstacle::Volume)).await?;
        Ok(Some(turn))
    }

    fn stage_ready(&self, txn: &mut Transaction, objects: &Objects, stack: Option<Staging<'_>>) -> Result<()> {
        let restores = stack.is_some_and(|how| how.restores);
        let state = txn.state();
        if let Some(job) = objects.compiled.job.as_ref().filter(|job| restores && state.jobs.contains_key(&job.name)) {
            // The job returns to its earlier revision number, so that instances which were never replaced keep running.
            let mut definition = job.definition.clone();
            admit::project::apply_default_limits(&state, &job.name, &mut definition.template);
            jobs::stage_definition(txn, &job.name, &definition, DefineMode::Restore)?;
        }
        objects.stage(txn, &self.cluster, stack.and_then(|how| how.volume))
    }
}

/// Checks objects that must wait, and stages the count of their job. A stack does not wait for images.
fn stage_waiting(txn: &mut Transaction, objects: &Objects, obstacle: &Obstacle, stack: Option<Staging<'_>>) -> Result<()> {
    match (stack, obstacle) {
        // A manifest may have been waiting before the change that is undone.
        (Some(how), _) if how.restores => {}
        (Some(_), Obstacle::Pull(images)) => {
            return Err(Error::not_found(format!("no image {} in this cluster", Vec::from_iter(images.clone()).join(", "))));
        }
        (Some(_), Obstacle::MissingImage(_)) => return Err(Error::not_found(obstacle.message())),
        _ => objects.rehearse(txn, obstacle)?,
    }
    objects.stage_count(txn)?;
    if objects.unbound.is_some() { claims::stage_jobs(txn, objects.id.project()) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{Bytes, project::ProjectId, volume::Driver};
    use serde_json::json;
    use std::sync::Arc;

    #[test]
    fn a_claim_has_a_size_only_if_it_is_created_under_a_quota() {
        let id = ManifestId::new(ProjectId::DEFAULT, Kind::PersistentVolumeClaim, "data").unwrap();
        let storage = |state: &ClusterState, size: &str| {
            let claim = json!({"spec": {"resources": {"requests": {"storage": size}}}});
            Admitted::new(state, &id, claim, None).unwrap().objects.compiled.volume.unwrap().storage
        };
        let mut state = ClusterState::default();
        assert_eq!(storage(&state, "1Gi").size, None);
        let project = json!({"name": "default", "id": ProjectId::DEFAULT, "created": 1, "settings": {"quota": {"storage": 1}}});
        state.projects.insert(Arc::new(api::json::from_value(project).unwrap()));
        let small = storage(&state, "1Mi");
        assert_eq!((small.driver, small.size), (Driver::Btrfs, Some(Bytes(32 << 20))));
        for (storage, grown) in [(small, Some(Bytes(256 << 20))), (Default::default(), None)] {
            state.volumes.insert("data".to_owned(), Arc::new(Volume { storage, ..Volume::default() }));
            assert_eq!(admit::volume::storage_for(&state, "data", Bytes(64 << 20)).size, grown);
        }
    }
}
