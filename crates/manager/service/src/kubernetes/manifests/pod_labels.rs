//! Changes the labels and annotations of running pods, which Services and policies then select by.

use super::{
    Manifests, Outcome,
    cluster_objects::metadata_changes,
    own::{own_job, own_write},
    stored::ManifestId,
};
use crate::kubernetes::errors::{derived, failure};
use admit::Actor;
use api::{
    ClusterState, InstanceId,
    object::MetadataPatch,
    plan::{Owner, WorkloadId},
    spec::{InstanceLabels, JobSpec},
};
use cluster::Transaction;
use kubemap::{compile::selector, names::HASH_LABEL, status};
use kubeobject::{
    Failure, Kind, Reason, Result,
    patch::PatchType,
    schema,
    write::{Change, Write},
};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The most bytes of labels and annotations that the pods of one workload can add. They are stored with its job.
const BYTES_MAX: usize = 256 << 10;

pub(super) fn refuse(id: &ManifestId, why: &str) -> Failure {
    Failure::about(Reason::Refused, id.kind, &id.name, &format!("cannot be changed: {why}"))
}

/// Returns a pod as it is served, and as a request wants it. Neither has a status.
pub(super) fn requested(state: &ClusterState, id: &ManifestId, write: &Write) -> Result<(Value, Value)> {
    let mut current = id.rendered(state).ok_or_else(|| Failure::not_found(id.kind, &id.name))?;
    let mut wanted = write.requested(Some(&current))?;
    if matches!(write.change, Change::Patch(PatchType::Apply, _)) {
        wanted = kubeobject::patch::apply(id.kind.preferred(), PatchType::Strategic, &current, &wanted)?;
    }
    for document in [&mut current, &mut wanted] {
        schema::normalise(id.kind.preferred(), document)?;
        super::stored::take(document, "", "status");
    }
    if !wanted["metadata"]["uid"].is_null() && wanted["metadata"]["uid"] != current["metadata"]["uid"] {
        return Err(Failure::about(Reason::Conflict, id.kind, &id.name, "has been replaced by another pod of that name"));
    }
    Ok((current, wanted))
}

impl Manifests {
    /// Applies a write to a pod that has no manifest of its own.
    pub(super) async fn write_derived_pod(
        &self,
        actor: &Actor,
        id: &ManifestId,
        write: &Write,
        dry_run: bool,
    ) -> Result<Outcome> {
        self.transact(actor, dry_run, |txn| stage(txn, id, write)).await.map(|(outcome, _)| outcome)
    }
}

fn stage(txn: &mut Transaction, id: &ManifestId, write: &Write) -> Result<Outcome> {
    let state = txn.state();
    let (current, document) = requested(&state, id, write)?;
    let is_same = |pointer: &str| current.pointer(pointer) == document.pointer(pointer);
    let pod = status::find_pod(id.snapshot(&state), &id.name).ok_or_else(|| Failure::not_found(id.kind, &id.name))?;
    let job = if let WorkloadId::Job(name) = &pod.workload { state.jobs.get(name) } else { None };
    let Some(job) = job.filter(|_| ["/spec", "/metadata/finalizers", "/metadata/ownerReferences"].into_iter().all(is_same))
    else {
        return Err(derived(id.kind, &id.name));
    };
    let changes = metadata_changes(&current, &document);
    if changes != MetadataPatch::default() {
        let placement = pod.placement.ok_or_else(|| refuse(id, "it has no node yet"))?;
        check(&state, id, &document, &changes)?;
        check_selected(&state, id, job, &document)?;
        let fresh = relabelled(&state, job, placement.id, changes);
        if json!(fresh.relabelled).to_string().len() > BYTES_MAX {
            return Err(refuse(id, "the pods of a workload can add at most 256 KiB of labels and annotations"));
        }
        txn.note(format!("relabel pod {}", id.name));
        txn.put(&fresh).map_err(failure)?;
    }
    Ok(Outcome { document, warnings: Vec::new(), created: false })
}

/// Refuses invalid labels, and changes to those that the cluster maintains.
fn check(state: &ClusterState, id: &ManifestId, pod: &Value, changes: &MetadataPatch) -> Result<()> {
    let metadata = json!({"labels": pod["metadata"]["labels"], "annotations": pod["metadata"]["annotations"]});
    let sample = json!({"metadata": metadata, "spec": {"containers": [{"name": "a", "image": "a"}]}});
    let named = ManifestId { name: "pod".to_owned(), ..id.clone() };
    named.written(state, own_write(id.kind.preferred(), &named, Change::Create(sample)), None)?;
    let is_kept = |key: &str| {
        [HASH_LABEL, "controller-revision-hash"].contains(&key) || key.starts_with("roost.") || key.starts_with("roost/")
    };
    if let Some(key) = changes.labels.keys().find(|key| is_kept(key) || *key == api::resource::vservice::INSTANCE_LABEL) {
        return Err(refuse(id, &format!("the cluster maintains the label {key}")));
    }
    Ok(())
}

/// Refuses labels with which Kubernetes would release the pod from its workload and start another.
fn check_selected(state: &ClusterState, id: &ManifestId, job: &JobSpec, pod: &Value) -> Result<()> {
    let owner = admit::manifests::owner_of(state, &api::object::ObjectRef::new(api::object::ObjectKind::Job, &job.name));
    let workload = owner.and_then(|name| ManifestId::of_record(state, &name)?.manifest(state));
    let labels: BTreeMap<String, String> = api::json::from_value(pod["metadata"]["labels"].clone()).unwrap_or_default();
    let is_selected =
        workload.map(|own| (own.kind(), &own.document["spec"]["selector"])).is_none_or(|(kind, own)| match Kind::parse(kind) {
            Some(Kind::ReplicationController) => selector(&json!({"matchLabels": own})).matches(&labels),
            Some(Kind::Job | Kind::CronJob) => true,
            _ => selector(own).matches(&labels),
        });
    if is_selected {
        Ok(())
    } else {
        Err(refuse(id, "its workload would no longer select it, and Roost starts no other pod in its place"))
    }
}

/// Returns the job with the changes, and without those of instances that are gone.
fn relabelled(state: &ClusterState, job: &JobSpec, instance: InstanceId, changes: MetadataPatch) -> JobSpec {
    let (mut fresh, placements) = (job.clone(), state.placements_of(Owner::Job(&job.name)));
    let mut own = InstanceLabels { instance: Some(instance), ..job.labels_of(instance).cloned().unwrap_or_default() };
    own.labels.extend(changes.labels);
    own.annotations.extend(changes.annotations);
    fresh
        .relabelled
        .retain(|one| one.instance != Some(instance) && placements.iter().any(|placed| Some(placed.id) == one.instance));
    fresh.relabelled.push(own);
    fresh
}

/// Gives the instance of a bare Pod the labels of its manifest. Its template keeps those that it started with.
pub(super) fn stage_declared(txn: &mut Transaction, id: &ManifestId) -> api::Result<()> {
    let state = txn.state();
    let Some((job, manifest)) = own_job(&state, id).and_then(|name| state.jobs.get(&name)).zip(id.manifest(&state)) else {
        return Ok(());
    };
    let mut labels = metadata_changes(&json!({"metadata": {"labels": job.template.labels}}), &manifest.document).labels;
    labels.remove(HASH_LABEL);
    let relabelled = Vec::from_iter((!labels.is_empty()).then(|| InstanceLabels { labels, ..InstanceLabels::default() }));
    if relabelled == job.relabelled { Ok(()) } else { txn.put(&JobSpec { relabelled, ..JobSpec::clone(job) }) }
}
