//! The documents of claims and their PersistentVolumes. A claim for which Roost creates a volume is bound at once.

use std::collections::BTreeSet;

use api::project::{self, ProjectId, local_name};
use api::{Bytes, Timestamp};
use kubeobject::Kind;
use serde_json::{Value, json};

use super::pods;
use super::workload::Workload;
use crate::claims::{self, Backing, Claim, ClaimTemplate, PersistentVolume, Phase, TemplateSlot};
use crate::document::{CLASS, Identity, Item, set, text, time, without_nulls};
use crate::snapshot::marks::FormerIdentity;
use crate::snapshot::{Snapshot, Stored};

fn bound(spec: &Value, capacity: &Value) -> Value {
    json!({"phase": "Bound", "accessModes": spec["accessModes"], "capacity": capacity})
}

pub(super) fn claim_status(snapshot: Snapshot<'_>, stored: Stored<'_>) -> Value {
    let Some(claim) = Claim::of(snapshot, stored).filter(|claim| claim.is_bound) else { return json!({"phase": "Pending"}) };
    match claim.persistent_volume.map(|name| snapshot.manifest(Kind::PersistentVolume, &name)) {
        Some(None) => json!({"phase": "Lost"}),
        Some(Some(volume)) if volume.spec()["csi"].is_null() => bound(volume.spec(), &volume.spec()["capacity"]),
        _ => bound(stored.spec(), &stored.spec()["resources"]["requests"]),
    }
}

pub(super) fn volume_status(snapshot: Snapshot<'_>, stored: Stored<'_>) -> Value {
    let volume = PersistentVolume::of(snapshot, stored);
    match volume.phase() {
        Phase::Available => json!({"phase": "Available"}),
        Phase::Bound => json!({"phase": "Bound"}),
        Phase::Released if volume.is_retained() || matches!(volume.backing(), Backing::Volume(_)) => json!({"phase": "Released"}),
        Phase::Released => {
            json!({"phase": "Failed", "message": "Roost never deletes the files of a directory that it did not create"})
        }
    }
}

/// What clients see in a stored claim or PersistentVolume besides its document and status.
#[derive(Default, Hash)]
pub(super) struct Overlay {
    deleted: Option<Timestamp>,
    /// The name of a bound claim's PersistentVolume.
    volume_name: Option<String>,
}

impl Overlay {
    pub fn of(snapshot: Snapshot<'_>, stored: Stored<'_>) -> Self {
        if !matches!(stored.kind, Kind::PersistentVolumeClaim | Kind::PersistentVolume) {
            return Self::default();
        }
        let claim = Claim::of(snapshot, stored).filter(|claim| claim.is_bound);
        let volume_name = claim.map(|claim| claim.persistent_volume.unwrap_or_else(|| volume_name(&stored.identity(snapshot))));
        Self { deleted: claims::deletion_time(snapshot.state, &stored.object()), volume_name }
    }

    pub fn apply(&self, document: &mut Value) {
        if let Some(name) = &self.volume_name {
            bind(document, name);
        }
        if let Some(deleted) = self.deleted {
            let is_marked = crate::finalizers::is_terminating(document);
            let kind = if document["kind"] == Kind::PersistentVolume.as_str() { "pv" } else { "pvc" };
            set(document, &["metadata", "deletionTimestamp"], time(deleted));
            set(document, &["metadata", "deletionGracePeriodSeconds"], 0);
            // A client that writes the object back must not seem to add a finalizer.
            if !is_marked && !crate::finalizers::is_held(document) {
                set(document, &["metadata", "finalizers"], json!([format!("kubernetes.io/{kind}-protection")]));
            }
        }
    }
}

fn bind(claim: &mut Value, volume: &str) {
    let class = if claim["spec"]["volumeName"].is_null() { CLASS } else { "" };
    for (field, value) in [("volumeName", volume), ("storageClassName", class)] {
        if claim["spec"][field].is_null() {
            set(claim, &["spec", field], value);
        }
    }
}

fn volume_name(claim: &Identity) -> String {
    format!("pvc-{}", claim.uid)
}

pub(super) fn claim_name(workload: &Workload<'_>, template: &Value, slot: u32) -> String {
    format!("{}-{}-{}", text(&template["metadata"]["name"]), workload.identity.name, slot.saturating_sub(1))
}

/// Returns the slots of StatefulSets that have a pod or data, and whose claim is not stored.
fn derived_slots(snapshot: Snapshot<'_>) -> Vec<TemplateSlot<'_>> {
    let mut all = Vec::new();
    for stored in snapshot.manifests(Kind::StatefulSet) {
        let pods = Workload::of_manifest(snapshot, stored).map(|workload| pods::of(&workload)).unwrap_or_default();
        let with_pods: BTreeSet<u32> = pods.iter().map(|pod| pod.slot).collect();
        for template in ClaimTemplate::all(snapshot, stored) {
            let mut numbers = template.used_slots();
            numbers.extend(with_pods.iter().filter(|_| template.gives_own_volumes()));
            all.extend(numbers.into_iter().map(|number| template.slot(number)).filter(TemplateSlot::may_be_derived));
        }
    }
    all
}

/// Returns the derived claims of StatefulSets.
pub(super) fn template_claims(snapshot: Snapshot<'_>) -> Vec<Value> {
    let render = |slot: &TemplateSlot<'_>| {
        let (identity, mut claim) = template_claim(slot);
        let status = bound(&claim["spec"], &claim["spec"]["resources"]["requests"]);
        set(&mut claim, &["status"], status);
        bind(&mut claim, &volume_name(&identity));
        claim
    };
    derived_slots(snapshot).iter().map(render).collect()
}

/// Returns the document with which a derived claim is stored, with the identity that it keeps and the stored name of its volume.
pub fn claim_to_store(snapshot: Snapshot<'_>, name: &str) -> Option<(FormerIdentity, Value, String)> {
    let slot = derived_slots(snapshot).into_iter().find(|slot| slot.claim_name() == name)?;
    let (Identity { uid, created, .. }, claim) = template_claim(&slot);
    Some((FormerIdentity { uid, created }, claim, slot.own_volume()))
}

fn template_claim(slot: &TemplateSlot<'_>) -> (Identity, Value) {
    let snapshot = slot.template.snapshot;
    let identity = slot.template.set.identity(snapshot).child(Kind::PersistentVolumeClaim, slot.claim_name());
    let mut claim = identity.object(snapshot.namespace, slot.document());
    if let Some(size) = enlarged_size(slot) {
        set(&mut claim, &["spec", "resources", "requests", "storage"], super::quota::bytes(size));
    }
    (identity, claim)
}

/// Returns the size of a slot's volume if it is larger than its template says.
fn enlarged_size(slot: &TemplateSlot<'_>) -> Option<Bytes> {
    let (state, template) = (slot.template.snapshot.state, &slot.template);
    let containers = &state.jobs.get(&template.job)?.template.containers;
    let initial = containers.iter().find_map(|container| container.volume_sizes.get(&template.source))?;
    plan::quota::slot_volume_size(state, &slot.own_volume()).filter(|size| size > initial)
}

/// A PersistentVolume that shows the volume which Roost has created for a claim.
struct Provided<'a> {
    snapshot: Snapshot<'a>,
    claim: Identity,
    spec: Value,
    volume: String,
}

impl<'a> Provided<'a> {
    /// Returns those of all namespaces.
    fn all(snapshot: Snapshot<'a>) -> Vec<Self> {
        let others = snapshot.state.projects.all().filter(|one| !one.id.is_default()).map(|one| (one.id, one.name.as_str()));
        let mut all = Vec::new();
        for (project, namespace) in others.chain([(ProjectId::DEFAULT, project::DEFAULT)]) {
            let snapshot = Snapshot { project, namespace, ..snapshot };
            for stored in snapshot.manifests(Kind::PersistentVolumeClaim) {
                let claim = Claim::of(snapshot, stored).filter(|claim| claim.is_bound && claim.persistent_volume.is_none());
                let spec = stored.spec().clone();
                all.extend(claim.map(|claim| Self { snapshot, claim: stored.identity(snapshot), spec, volume: claim.volume }));
            }
            for slot in derived_slots(snapshot) {
                let (claim, mut document) = template_claim(&slot);
                all.push(Self { snapshot, claim, spec: document["spec"].take(), volume: slot.own_volume() });
            }
        }
        all
    }

    fn identity(&self) -> Identity {
        let cluster = self.snapshot.namespace_identity(project::DEFAULT);
        Identity { created: self.claim.created, ..cluster.child(Kind::PersistentVolume, volume_name(&self.claim)) }
    }

    fn document(&self) -> Value {
        let (namespace, spec) = (self.snapshot.namespace, &self.spec);
        let policy = if claims::class_retains(self.snapshot, spec) { "Retain" } else { "Delete" };
        let spec = json!({
            "accessModes": spec["accessModes"], "capacity": spec["resources"]["requests"],
            "storageClassName": spec["storageClassName"].as_str().unwrap_or(CLASS), "volumeMode": "Filesystem",
            "persistentVolumeReclaimPolicy": policy, "claimRef": claims::reference(namespace, &self.claim.name, self.claim.uid),
            "csi": {"driver": CLASS, "volumeHandle": format!("{namespace}/{}", local_name(&self.volume))},
        });
        self.identity().object("", without_nulls(json!({"spec": spec})))
    }
}

/// Returns the derived PersistentVolumes of the cluster.
pub(super) fn volumes(snapshot: Snapshot<'_>) -> Vec<Item<'_>> {
    let render = |volume: &Provided<'_>| {
        let mut document = volume.document();
        set(&mut document, &["status", "phase"], "Bound");
        Item::of(document)
    };
    Provided::all(snapshot).iter().map(render).collect()
}

/// Returns the document with which the first derived PersistentVolume that `is_meant` accepts is stored, and the identity that it
/// keeps. `is_meant` gets the name of the PersistentVolume and the stored name of its volume.
pub fn volume_to_store(snapshot: Snapshot<'_>, is_meant: impl Fn(&str, &str) -> bool) -> Option<(FormerIdentity, Value)> {
    let volume = Provided::all(snapshot).into_iter().find(|one| is_meant(&volume_name(&one.claim), &one.volume))?;
    let Identity { uid, created, .. } = volume.identity();
    Some((FormerIdentity { uid, created }, volume.document()))
}
