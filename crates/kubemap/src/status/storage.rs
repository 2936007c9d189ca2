//! Claims and their PersistentVolumes. A claim is bound at once, because Roost creates the data where it is first mounted.

use std::collections::BTreeSet;

use api::project::{self, ProjectId};
use api::{Bytes, Timestamp, volume::anonymous::Slot};
use kubeobject::Kind;
use serde_json::{Value, json};

use super::document::{CLASS, Identity, Item, entries, set, text, without_nulls};
use super::marks::RetainedClaim;
use super::pods;
use super::snapshot::Snapshot;
use super::workload::Workload;

/// Returns the status of a bound claim with this spec.
pub(super) fn bound(spec: &Value) -> Value {
    json!({"phase": "Bound", "accessModes": spec["accessModes"], "capacity": spec["resources"]["requests"]})
}

/// Fills in the volume and the class of a claim that has its UID.
pub(super) fn bind(claim: &mut Value) {
    let volume = volume_name(claim);
    for (field, value) in [("volumeName", volume.as_str()), ("storageClassName", CLASS)] {
        if claim["spec"][field].is_null() {
            set(claim, &["spec", field], value);
        }
    }
}

fn volume_name(claim: &Value) -> String {
    format!("pvc-{}", text(&claim["metadata"]["uid"]))
}

pub(super) fn claim_name(workload: &Workload<'_>, template: &Value, slot: u32) -> String {
    format!("{}-{}-{}", text(&template["metadata"]["name"]), workload.identity.name, slot.saturating_sub(1))
}

/// Returns the claims of the StatefulSets' slots that have a pod or data, except those that are stored.
pub(super) fn template_claims(snapshot: Snapshot<'_>) -> Vec<Value> {
    let mut claims = Vec::new();
    for workload in snapshot.manifests(Kind::StatefulSet).filter_map(|stored| Workload::of_manifest(snapshot, stored)) {
        for (_, mut claim) in slot_claims(&workload, pods::of(&workload).iter().map(|pod| pod.slot).collect()) {
            let status = bound(&claim["spec"]);
            set(&mut claim, &["status"], status);
            bind(&mut claim);
            claims.push(claim);
        }
    }
    claims
}

/// Returns the claims to store when the StatefulSet with this name is deleted: those of the slots that may have data.
pub fn claims_to_retain(snapshot: Snapshot<'_>, name: &str) -> Vec<(RetainedClaim, Value)> {
    let stored = snapshot.manifest(Kind::StatefulSet, name);
    let Some(workload) = stored.and_then(|stored| Workload::of_manifest(snapshot, stored)) else { return Vec::new() };
    let placed = pods::of(&workload).iter().filter(|pod| pod.placement.is_some()).map(|pod| pod.slot).collect();
    let claims = slot_claims(&workload, placed).into_iter();
    claims.map(|(identity, claim)| (RetainedClaim { uid: identity.uid, created: identity.created }, claim)).collect()
}

/// Returns the claims of these slots and of those with data, without a status. Leaves out the claims that are stored.
fn slot_claims(workload: &Workload<'_>, mut slots: BTreeSet<u32>) -> Vec<(Identity, Value)> {
    slots.extend(workload.plan().into_iter().flat_map(|planned| &planned.homes).map(|home| home.slot));
    let mut claims = Vec::new();
    for template in entries(&workload.spec()["volumeClaimTemplates"]) {
        claims.extend(slots.iter().map(|slot| template_claim(workload, template, *slot)));
    }
    claims.retain(|(identity, _)| workload.snapshot.manifest(identity.kind, &identity.name).is_none());
    claims
}

fn template_claim(workload: &Workload<'_>, template: &Value, slot: u32) -> (Identity, Value) {
    let identity = workload.identity.child(Kind::PersistentVolumeClaim, claim_name(workload, template, slot));
    let given = without_nulls(json!({"metadata": template["metadata"], "spec": template["spec"]}));
    let mut claim = identity.object(workload.snapshot.namespace, given);
    for (key, value) in workload.spec()["selector"]["matchLabels"].as_object().into_iter().flatten() {
        set(&mut claim, &["metadata", "labels", key.as_str()], value.clone());
    }
    if let Some(size) = enlarged_size(workload, template, slot) {
        set(&mut claim, &["spec", "resources", "requests", "storage"], super::quota::bytes(size));
    }
    (identity, claim)
}

/// Returns the size of a slot's volume if it is larger than its template says.
fn enlarged_size(workload: &Workload<'_>, template: &Value, number: u32) -> Option<Bytes> {
    let (job, source) = (workload.job?, crate::names::object(text(&template["metadata"]["name"])).ok()?);
    let initial = job.template.containers.iter().find_map(|container| container.volume_sizes.get(source.as_str()))?;
    let volume = Slot { job: job.name.as_str(), number }.volume(source.as_str());
    plan::quota::slot_volume_size(workload.snapshot.state, &volume).filter(|size| size > initial)
}

/// Returns a volume for each claim of the cluster. All projects share this list, so a volume does not name its claim.
pub(super) fn volumes(snapshot: Snapshot<'_>) -> Vec<Item<'_>> {
    let others = snapshot.state.projects.all().filter(|one| !one.id.is_default()).map(|one| (one.id, one.name.as_str()));
    let mut claims = Vec::new();
    for (project, namespace) in others.chain([(ProjectId::DEFAULT, project::DEFAULT)]) {
        let own = Snapshot { project, namespace, ..snapshot };
        let stored = own.manifests(Kind::PersistentVolumeClaim).filter(|one| one.manifest.waiting.is_none());
        claims.extend(stored.map(|one| one.identity(own).object(namespace, json!({"spec": one.spec()}))));
        claims.extend(template_claims(own));
    }
    let cluster = snapshot.namespace_identity(project::DEFAULT);
    claims.iter().map(|claim| Item::of(volume(&cluster, claim))).collect()
}

fn volume(cluster: &Identity, claim: &Value) -> Value {
    let created = Timestamp::parse(text(&claim["metadata"]["creationTimestamp"])).unwrap_or(cluster.created);
    let identity = Identity { created, ..cluster.child(Kind::PersistentVolume, volume_name(claim)) };
    let spec = json!({
        "accessModes": claim["spec"]["accessModes"], "capacity": claim["spec"]["resources"]["requests"],
        "storageClassName": CLASS, "volumeMode": "Filesystem", "persistentVolumeReclaimPolicy": "Delete",
        "csi": {"driver": CLASS, "volumeHandle": identity.name},
    });
    identity.object("", json!({"spec": spec, "status": {"phase": "Bound"}}))
}
