//! Deletes manifests with their objects, and the derived objects that can be deleted: pods, runs and claims of StatefulSets.

use super::{
    Deletion, Manifests, affects_ingresses,
    errors::{derived, failure},
    objects::stage_pruning,
    obstacle::Obstacle,
    safeguards,
    stored::ManifestId,
    write::authorise,
};
use crate::{jobs, volumes::Selector};
use admit::{
    Actor, Verb,
    access::Protected,
    manifests::{is_needed, is_unmounting, owner_of},
    references::no_resource,
};
use api::{
    ClusterState, Error, Name, Result,
    cluster::event::EventReason,
    object::{ObjectKind, ObjectRef},
    plan::WorkloadId,
    resource::{self, Manifest},
    volume::anonymous::Slot,
};
use cluster::Transaction;
use kubemap::{names, status};
use kubeobject::{Failure, Kind, Reason};
use serde_json::Value;
use std::time::Duration;
use tokio::time::timeout;

/// The longest wait for the pod of a StatefulSet's claim to stop. The default grace period is 30 s.
const STOP_TIMEOUT: Duration = Duration::from_secs(45);

impl Manifests {
    /// Deletes an object in the actor's project. A pod of a workload is replaced.
    pub async fn delete(&self, actor: &Actor, deletion: Deletion, dry_run: bool) -> Result<(), Failure> {
        if deletion.kind == Kind::Namespace {
            return Box::pin(self.delete_namespace(actor, deletion, dry_run)).await;
        }
        let id = ManifestId::new(actor.scope.project(), deletion.kind, &deletion.name).map_err(failure)?;
        if id.kind == Kind::PersistentVolumeClaim {
            self.cluster.wait_for_reports().await;
            let state = self.cluster.state();
            if let Some(volume) = slot_volume(&state, &id).filter(|_| id.stored(&state).is_none() || id.is_retained(&state)) {
                check_uid(&state, &id, &deletion.options)?;
                if id.is_retained(&state) {
                    // The preconditions must hold before the data is deleted.
                    self.transact(actor, true, |txn| self.stage_deletion(txn, &id, &deletion.options)).await?;
                }
                Box::pin(self.delete_slot_volume(actor, &volume, dry_run)).await.map_err(failure)?;
                if !id.is_retained(&self.cluster.state()) {
                    return Ok(());
                }
            }
        }
        let deleted = self.transact(actor, dry_run, |txn| {
            let before = txn.state();
            self.stage_deletion(txn, &id, &deletion.options)?;
            if deletion.is_eviction { safeguards::check_budgets(&before, &id) } else { Ok(()) }
        });
        deleted.await.map(drop)
    }

    fn stage_deletion(&self, txn: &mut Transaction, id: &ManifestId, options: &Value) -> Result<(), Failure> {
        let state = txn.state();
        check_uid(&state, id, options)?;
        id.check_version(txn, options["preconditions"]["resourceVersion"].as_str())?;
        let Some(manifest) = id.manifest(&state) else {
            return if id.kind == Kind::Pod { stage_pod(txn, id) } else { stage_run(txn, id) };
        };
        authorise(txn.actor(), id.kind).map_err(failure)?;
        safeguards::check_finalizers(id, &manifest.document)?;
        let orphans = options["propagationPolicy"] == "Orphan" || options["orphanDependents"] == true;
        if let Some(job) = own_job(&state, id).filter(|_| orphans && id.kind != Kind::Pod) {
            stage_orphan(txn, &job).map_err(failure)?;
        }
        self.stage_remove(txn, &id.record).map_err(failure)?;
        if id.kind == Kind::StatefulSet { self.stage_retention(txn, &state, id).map_err(failure) } else { Ok(()) }
    }

    /// Stores the claims that were derived from a StatefulSet in the state `before` its deletion.
    fn stage_retention(&self, txn: &mut Transaction, before: &ClusterState, id: &ManifestId) -> Result<()> {
        if before.projects.get(id.project()).is_some_and(|project| project.deleting) {
            return Ok(());
        }
        for (retained, document) in status::claims_to_retain(id.snapshot(before), &id.name) {
            let name = document["metadata"]["name"].as_str().unwrap_or_default();
            let claim = ManifestId::new(id.project(), Kind::PersistentVolumeClaim, name)?;
            claim.stage(txn, self.stored_form(document, None)?)?;
            txn.edit_metadata(&claim.object(), |metadata| retained.mark(metadata))?;
        }
        Ok(())
    }

    /// Stages the deletion of the manifest with this stored name, and of its objects. A claim's volume keeps the deleted manifest as
    /// its owner, by which a [`super::Task`] finds it once no pod uses it.
    pub fn stage_remove(&self, txn: &mut Transaction, name: &Name) -> Result<()> {
        let state = txn.state();
        let id = ManifestId::of_record(&state, name).ok_or_else(|| no_resource(&state, resource::Kind::Manifest, name))?;
        authorise(txn.actor(), id.kind)?;
        if id.kind == Kind::PersistentVolumeClaim {
            check_volume(&state, txn.actor(), &id.project().qualify(names::object(&id.name)?.as_str())?)?;
        }
        txn.note(format!("delete {}", id.object()));
        txn.event(id.object(), EventReason::Deleted, "deleted");
        stage_pruning(txn, &id, &[])?;
        txn.delete(id.key())?;
        if let Some(job) = own_job(&state, &id) {
            stage_autoscaler_wait(txn, &job)?;
            jobs::stage_delete(txn, &job)?;
        }
        if affects_ingresses(id.kind) {
            let warnings = self.stage_ingresses(txn, id.project())?;
            warnings.iter().for_each(|warning| txn.warn(warning));
        }
        Ok(())
    }

    /// Deletes the volume of a StatefulSet's claim. It has no record that could be marked, so the request waits for a stopping pod.
    async fn delete_slot_volume(&self, actor: &Actor, name: &str, dry_run: bool) -> Result<()> {
        let state = self.cluster.state();
        actor.may(Verb::Deploy).and_then(|()| check_volume(&state, actor, name))?;
        if is_needed(&state, name) {
            return Err(Error::conflict("a pod uses this claim").hint("delete its StatefulSet first, or scale it down"));
        }
        if dry_run {
            return Ok(());
        }
        let stopped = self.cluster.wait_for(|cached| (!is_unmounting(&cached.state, name)).then_some(()));
        timeout(STOP_TIMEOUT, stopped).await.map_err(|_| Error::conflict("the pod of this claim is still stopping"))?;
        let views = admit::volume::views_named(&self.cluster.state(), name);
        for view in views {
            self.volumes.remove(actor, Selector { name: view.name, server: view.server }, false).await?;
        }
        Ok(())
    }
}

fn check_uid(state: &ClusterState, id: &ManifestId, options: &Value) -> Result<(), Failure> {
    let uid = &options["preconditions"]["uid"];
    if uid.is_null() || id.rendered(state).is_none_or(|object| object["metadata"]["uid"] == *uid) {
        return Ok(());
    }
    Err(Failure::about(Reason::Conflict, id.kind, &id.name, "has another UID than the precondition"))
}

fn check_volume(state: &ClusterState, actor: &Actor, name: &str) -> Result<()> {
    if actor.is_admin() { Ok(()) } else { Protected::from_actor(state, actor, actor.scope.project()).check_volume(name) }
}

/// Returns the job that a manifest owns.
pub(super) fn own_job(state: &ClusterState, id: &ManifestId) -> Option<Name> {
    id.job().ok().filter(|job| owner_of(state, &ObjectRef::new(ObjectKind::Job, job)).as_ref() == Some(&id.record))
}

/// Leaves a job without an owner. Its instances and runs stay, but its schedule starts no more runs.
fn stage_orphan(txn: &mut Transaction, job: &Name) -> Result<()> {
    let state = txn.state();
    if let Some(spec) = state.jobs.get(job).filter(|spec| spec.schedule.is_some()) {
        txn.put(&api::spec::JobSpec { stopped: true, ..spec.as_ref().clone() })?;
    }
    txn.edit_metadata(&ObjectRef::new(ObjectKind::Job, job), |metadata| metadata.owner = None)
}

/// Makes a HorizontalPodAutoscaler wait for its target again, because its rule is deleted with the job.
fn stage_autoscaler_wait(txn: &mut Transaction, job: &Name) -> Result<()> {
    let state = txn.state();
    let owner = owner_of(&state, &ObjectRef::new(resource::Kind::Autoscaler, job));
    let Some(id) = owner.and_then(|name| ManifestId::of_record(&state, &name)) else { return Ok(()) };
    let waiting = Some(Obstacle::Dependency("the workload to scale does not exist".to_owned()).wait(txn));
    id.manifest(&state).map_or(Ok(()), |manifest| id.stage(txn, Manifest { waiting, ..manifest.clone() }).map(drop))
}

/// Stages the replacement of a workload's pod.
fn stage_pod(txn: &mut Transaction, id: &ManifestId) -> Result<(), Failure> {
    txn.actor().may(Verb::Operate).map_err(failure)?;
    let state = txn.state();
    let pod = status::find_pod(id.snapshot(&state), &id.name).ok_or_else(|| Failure::not_found(id.kind, &id.name))?;
    let why = match (&pod.workload, &pod.placement) {
        (WorkloadId::Job(job), Some(_)) if !state.jobs.contains_key(job) => return Ok(()),
        (WorkloadId::Job(job), Some(placement)) => return jobs::stage_replacement(txn, job, placement.id).map_err(failure),
        (WorkloadId::Job(_), None) => {
            return txn.edit_metadata(&pod.declaration, |own| status::count_pod_deletion(own, pod.slot)).map_err(failure);
        }
        (WorkloadId::Container(_), _) => "is one of Roost's own containers: delete it with Roost's commands",
    };
    Err(Failure::about(Reason::Forbidden, id.kind, &id.name, why))
}

/// Stages the deletion of a Job that is a run of a CronJob. Refuses any other derived object.
fn stage_run(txn: &mut Transaction, id: &ManifestId) -> Result<(), Failure> {
    authorise(txn.actor(), id.kind).map_err(failure)?;
    let state = txn.state();
    let shown = id.rendered(&state).ok_or_else(|| Failure::not_found(id.kind, &id.name))?;
    let uid = shown["metadata"]["uid"].as_str().and_then(|uid| uid.parse::<api::object::Uid>().ok());
    let has_uid = |job: &Name| state.metadata_of(&ObjectRef::new(ObjectKind::Job, job)).is_some_and(|own| Some(own.uid) == uid);
    let mut runs = id.project().entries(&state.jobs).filter(|(_, spec)| id.kind == Kind::Job && spec.run.is_some());
    let (run, _) = runs.find(|(name, _)| name.local() == id.name || has_uid(name)).ok_or_else(|| derived(id.kind, &id.name))?;
    jobs::stage_delete(txn, run).map_err(failure)
}

/// Finds the volume of the claim `<template>-<StatefulSet>-<ordinal>`, which outlives its StatefulSet.
pub(super) fn slot_volume(state: &ClusterState, id: &ManifestId) -> Option<String> {
    let (both, ordinal) = id.name.rsplit_once('-')?;
    let number = ordinal.parse::<u32>().ok().filter(|number| number.to_string() == ordinal)?.checked_add(1)?;
    both.match_indices('-').find_map(|(at, _)| {
        let job = ManifestId::new(id.project(), Kind::StatefulSet, &both[at + 1..]).ok()?.job().ok()?;
        let volume = Slot { job: job.as_str(), number }.volume(names::object(&both[..at]).ok()?.as_str());
        // The server of a pod that has just started may not have reported the volume yet.
        let is_expected = id.is_retained(state) && is_unmounting(state, &volume);
        (is_expected || !admit::volume::views_named(state, &volume).is_empty()).then_some(volume)
    })
}
