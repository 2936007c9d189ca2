//! Deletes manifests with their objects, and the derived objects that can be deleted: pods, runs, claims and their volumes.

use super::{
    Deletion, Manifests, affects_ingresses, claims,
    lifecycle::{self, Propagation},
    objects::stage_pruning,
    obstacle::Obstacle,
    own::own_job,
    safeguards,
    stored::ManifestId,
    webhooks::Review,
    write::authorise,
};
use crate::kubernetes::errors::{derived, failure};
use crate::workloads::jobs;
use admit::{Actor, Verb, manifests::owner_of, references::no_resource};
use api::{
    ClusterState, Name, Result,
    cluster::event::EventReason,
    object::{ObjectKind, ObjectRef},
    plan::WorkloadId,
    resource::{self, Manifest},
};
use cluster::Transaction;
use kubemap::{claims::Claim, finalizers, status};
use kubeobject::{Failure, Kind, Reason};
use serde_json::Value;

impl Manifests {
    /// Deletes an object in the actor's project. A pod of a workload is replaced. Returns the stored metadata of an object that
    /// stays for its finalizers.
    pub async fn delete(&self, actor: &Actor, deletion: Deletion, dry_run: bool) -> Result<Option<Value>, Failure> {
        if deletion.kind == Kind::Namespace {
            return Box::pin(self.delete_namespace(actor, deletion, dry_run)).await.map(|()| None);
        }
        let id = ManifestId::new(actor.scope.project(), deletion.kind, &deletion.name).map_err(failure)?;
        if matches!(id.kind, Kind::PersistentVolumeClaim | Kind::StatefulSet) {
            self.cluster.wait_for_reports().await;
        }
        let deleted = self.transact(actor, dry_run, |txn| {
            let before = txn.state();
            self.stage_deletion(txn, &id, &deletion.options)?;
            if deletion.is_eviction {
                safeguards::check_budgets(&before, &id)?;
            }
            let remaining = id.manifest(&txn.state()).map(|manifest| manifest.document.clone());
            Ok(remaining.filter(|document| finalizers::is_terminating(document)).map(|document| document["metadata"].clone()))
        });
        deleted.await.map(|(remaining, _)| remaining)
    }

    pub(super) fn stage_deletion(&self, txn: &mut Transaction, id: &ManifestId, options: &Value) -> Result<(), Failure> {
        if matches!(id.kind, Kind::PersistentVolumeClaim | Kind::PersistentVolume) {
            authorise(txn.actor(), id.kind).and_then(|()| claims::stage_stored(txn, id)).map_err(failure)?;
        }
        let state = txn.state();
        check_uid(&state, id, options)?;
        id.check_version(txn, options["preconditions"]["resourceVersion"].as_str())?;
        safeguards::check_grace(&state, id, options)?;
        let propagation = Propagation::requested(options)?;
        if id.stored(&state).is_none() {
            return if id.kind == Kind::Pod { stage_pod(txn, id) } else { stage_run(txn, id) };
        }
        authorise(txn.actor(), id.kind).map_err(failure)?;
        let review = Review::new(txn, id, None);
        self.stage_request(txn, id, propagation).map_err(failure)?;
        self.review_deletion(txn, review, options)
    }

    /// Stages an authorised deletion of a stored object. It is only marked if it has to wait for finalizers.
    pub(super) fn stage_request(&self, txn: &mut Transaction, id: &ManifestId, propagation: Option<Propagation>) -> Result<()> {
        let state = txn.state();
        let Some(manifest) = id.manifest(&state) else { return Ok(()) };
        let propagation = propagation.unwrap_or_else(|| Propagation::of(&manifest.document));
        let orphans = propagation == Propagation::Orphan;
        let stays = lifecycle::stage_mark(txn, id, propagation)?;
        if id.kind == Kind::StatefulSet && (orphans || !stays) {
            claims::stage_retention(txn, id, orphans)?;
        }
        if let Some(job) = own_job(&state, id).filter(|_| orphans && id.kind != Kind::Pod) {
            stage_orphan(txn, &job)?;
        }
        match id.kind {
            Kind::PersistentVolumeClaim => check_claim(txn, id).and_then(|()| self.stage_termination(txn, id)),
            Kind::PersistentVolume => self.stage_termination(txn, id),
            _ if !stays => self.stage_erase(txn, id),
            _ => {
                txn.note(format!("delete {} once its finalizers are done", id.object()));
                // Another caller completes the deletion, so this one's rights are checked now.
                if txn.actor().is_admin() { Ok(()) } else { txn.rehearse(txn.state(), |trial| self.stage_erase(trial, id)) }
            }
        }
    }

    /// Completes the deletion of an object that has lost its last finalizer. Does nothing for any other object.
    pub(super) fn stage_finalized(&self, txn: &mut Transaction, id: &ManifestId) -> Result<()> {
        let state = txn.state();
        let is_done = |own: &Manifest| finalizers::is_terminating(&own.document) && !finalizers::is_held(&own.document);
        match id.kind {
            _ if !id.manifest(&state).is_some_and(is_done) => Ok(()),
            // These also wait for their users or their objects, and are removed in the background.
            Kind::PersistentVolumeClaim | Kind::PersistentVolume | Kind::CustomResourceDefinition => Ok(()),
            _ => Self::stage_stop(txn, id).and_then(|()| self.stage_erase(txn, id)),
        }
    }

    /// Deletes the job of a terminating workload, if it still has one.
    pub(super) fn stage_stop(txn: &mut Transaction, id: &ManifestId) -> Result<()> {
        let Some(job) = own_job(&txn.state(), id) else { return Ok(()) };
        if id.kind == Kind::StatefulSet {
            claims::stage_retention(txn, id, false)?;
        }
        txn.edit_metadata(&ObjectRef::new(ObjectKind::Job, &job), |metadata| metadata.owner = None)?;
        stage_autoscaler_wait(txn, &job).and_then(|()| jobs::stage_delete(txn, &job))
    }

    /// Stages the deletion of the manifest with this stored name, for a stack, a task or one of Roost's own routes.
    pub fn stage_remove(&self, txn: &mut Transaction, name: &Name) -> Result<()> {
        let state = txn.state();
        let id = ManifestId::of_record(&state, name).ok_or_else(|| no_resource(&state, resource::Kind::Manifest, name))?;
        authorise(txn.actor(), id.kind)?;
        if !id.is_held(&state) && id.kind != Kind::CustomResourceDefinition {
            return self.stage_erase(txn, &id);
        }
        self.stage_request(txn, &id, None)?;
        if let Some(finalizer) = id.manifest(&txn.state()).and_then(|own| finalizers::pending(&own.document).next()) {
            txn.warn(format!("it stays until its controller removes the finalizer {finalizer}; kubectl edit can do that too"));
        }
        Ok(())
    }

    /// Removes a manifest and its objects. A claim's volume keeps the deleted manifest as its owner, by which a [`super::Task`] finds
    /// it once no pod uses it.
    pub(super) fn stage_erase(&self, txn: &mut Transaction, id: &ManifestId) -> Result<()> {
        let state = txn.state();
        if id.kind == Kind::PersistentVolumeClaim {
            check_claim(txn, id).and_then(|()| Self::stage_release(txn, id))?;
        }
        txn.note(format!("delete {}", id.object()));
        if !id.is_passive() {
            txn.event(id.object(), EventReason::Deleted, "deleted");
        }
        stage_pruning(txn, id, &[])?;
        txn.delete(id.key())?;
        if let Some(job) = own_job(&state, id) {
            stage_autoscaler_wait(txn, &job)?;
            jobs::stage_delete(txn, &job)?;
        }
        if id.kind == Kind::PersistentVolumeClaim {
            claims::stage_jobs(txn, id.project())?;
        }
        if matches!(id.kind, Kind::Endpoints | Kind::EndpointSlice) {
            super::endpoints::stage_services(txn, id.project())?;
        }
        if affects_ingresses(id.kind) {
            let warnings = self.stage_ingresses(txn, id.project())?;
            warnings.iter().for_each(|warning| txn.warn(warning));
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

/// Checks that the caller may delete the data of a claim.
fn check_claim(txn: &Transaction, id: &ManifestId) -> Result<()> {
    let state = txn.state();
    Claim::find(id.snapshot(&state), &id.name)
        .map_or(Ok(()), |claim| safeguards::check_volume(&state, txn.actor(), &claim.volume))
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
