//! Finds the owners that objects name, and decides whether those references take effect.

use crate::kubernetes::manifests::stored::ManifestId;
use admit::{
    Actor,
    access::{Protected, kubernetes::Request},
};
use api::{
    ClusterState, Name, Result,
    object::ObjectRef,
    project::{ProjectId, ProjectScope},
    resource::{self, Manifest},
    spec::instance_uid,
};
use cluster::Transaction;
use kubemap::{
    claims::{Claim, TemplateSlot},
    finalizers::{self, FOREGROUND, ORPHAN},
    status::{self, FormerIdentity, Item},
};
use kubeobject::{Kind, path::Target, resource::Origin};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// What has become of an owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    Present,
    /// Roost cannot tell, so the dependents stay.
    Unknown,
    /// The owner has been deleted, and waits for the deletion of its dependents.
    Waiting,
    /// The owner has been deleted, and waits until its dependents no longer name it.
    Orphaning,
    Absent,
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn listed(manifest: &Manifest) -> &[Value] {
    manifest.document["metadata"]["ownerReferences"].as_array().map_or(&[], Vec::as_slice)
}

/// Returns the references that take effect.
pub fn references(manifest: &Manifest) -> &[Value] {
    if manifest.follows_owners { listed(manifest) } else { &[] }
}

/// Returns the UID that clients see for the manifest with this stored name.
pub fn uid(state: &ClusterState, record: &Name) -> Option<String> {
    let object = ObjectRef::new(resource::Kind::Manifest, record);
    let former = FormerIdentity::of(state, &object).filter(|_| record.local().starts_with("persistentvolume"));
    former.map(|former| former.uid).or_else(|| Some(state.metadata.get(&object.path())?.uid)).map(|uid| uid.to_string())
}

/// Identifies an owner, unless its kind is unknown or cannot own the dependent.
pub fn identify(state: &ClusterState, dependent: &ManifestId, reference: &Value) -> Option<ManifestId> {
    let resource = admit::custom::resource(state, text(&reference["apiVersion"]), text(&reference["kind"]))?;
    let project = if resource.is_namespaced { dependent.project() } else { ProjectId::DEFAULT };
    let can_own = resource.origin != Origin::Review && (dependent.kind.preferred().is_namespaced || !resource.is_namespaced);
    ManifestId::new(project, resource.kind, text(&reference["name"])).ok().filter(|_| can_own)
}

pub fn has_dependents(state: &ClusterState, owner: &ManifestId) -> bool {
    let scope = if owner.kind.preferred().is_namespaced { ProjectScope::One(owner.project()) } else { ProjectScope::All };
    let manifests = state.records.in_scope(resource::Kind::Manifest, scope).filter_map(|record| Manifest::of(record));
    uid(state, &owner.record).is_some_and(|uid| manifests.flat_map(references).any(|reference| reference["uid"] == uid))
}

/// Looks owners up in one state, and derives each list of objects at most once.
pub struct Finder<'a> {
    pub state: &'a ClusterState,
    lists: BTreeMap<(ProjectId, Kind), Vec<Item<'a>>>,
}

impl<'a> Finder<'a> {
    pub const fn new(state: &'a ClusterState) -> Self {
        Self { state, lists: BTreeMap::new() }
    }

    pub fn presence(&mut self, owner: &ManifestId, wanted: &str) -> Presence {
        let state = self.state;
        match (owner.manifest(state), uid(state, &owner.record)) {
            (Some(Manifest { document, .. }), Some(uid)) if uid == wanted => match finalizers::is_terminating(document) {
                true if finalizers::has(document, ORPHAN) => Presence::Orphaning,
                true if finalizers::has(document, FOREGROUND) => Presence::Waiting,
                _ => Presence::Present,
            },
            (Some(_), None) => Presence::Unknown,
            _ if owner.kind.is_custom() => Presence::Absent,
            _ if self.is_shown(owner, wanted) || is_stopping(state, owner, wanted) => Presence::Present,
            _ if is_unreliable(state, owner) => Presence::Unknown,
            _ => Presence::Absent,
        }
    }

    fn is_shown(&mut self, owner: &ManifestId, uid: &str) -> bool {
        let snapshot = owner.snapshot(self.state);
        let items = self.lists.entry((owner.project(), owner.kind)).or_insert_with(|| status::list(snapshot, owner.kind));
        items.binary_search_by(|item| item.name.cmp(&owner.name)).is_ok_and(|at| (items[at].render)()["metadata"]["uid"] == uid)
    }
}

/// Whether the pod of a deleted workload still has an instance. A lock that the pod owns must last until that has stopped.
fn is_stopping(state: &ClusterState, pod: &ManifestId, uid: &str) -> bool {
    let plans = pod.project().entries(&state.job_plans).filter(|_| pod.kind == Kind::Pod);
    let is_bare = |job: &Name| !state.jobs.contains_key(job) && pod.job().is_ok_and(|own| own == *job);
    let mut instances = plans.flat_map(|(job, plan)| plan.placements.iter().map(move |placement| (job, placement.id)));
    instances.any(|(job, instance)| is_bare(job) || instance_uid(&pod.name, instance).to_string() == uid)
}

/// Whether an object can lose its UID without being deleted: it is derived from the servers' reports, or is built in until it is
/// first written.
fn is_unreliable(state: &ClusterState, owner: &ManifestId) -> bool {
    let is_derived = owner.stored(state).is_none();
    match owner.kind {
        Kind::Event | Kind::EndpointSlice | Kind::PodMetrics | Kind::NodeMetrics => true,
        Kind::PersistentVolume => is_derived && owner.name.starts_with("pvc-"),
        Kind::PersistentVolumeClaim => is_derived && TemplateSlot::of_claim(owner.snapshot(state), &owner.name).is_some(),
        Kind::ServiceAccount => owner.name == "default",
        Kind::StorageClass | Kind::IngressClass => owner.name == "roost",
        _ => false,
    }
}

/// Checks that an object does not belong to a workload which has more rights than the actor.
pub fn check_unprotected(state: &ClusterState, actor: &Actor, id: &ManifestId) -> Result<()> {
    let protected = || Protected::from_actor(state, actor, id.project());
    let bundle = |kind| protected().check_resource(state, kind, kubemap::names::object(&id.name)?.stored(id.project())?);
    match id.kind {
        Kind::ConfigMap => bundle(resource::Kind::Config),
        Kind::Secret => bundle(resource::Kind::Secret),
        Kind::PersistentVolumeClaim => {
            Claim::find(id.snapshot(state), &id.name).map_or(Ok(()), |claim| protected().check_volume(&claim.volume))
        }
        kind if kind.pod_template().is_some() => protected().check_workload(&id.job()?),
        _ => Ok(()),
    }
}

fn may_delete(txn: &Transaction, id: &ManifestId) -> bool {
    let (state, resource) = (txn.state(), id.kind.preferred());
    let target = Target {
        resource,
        namespace: resource.is_namespaced.then(|| id.snapshot(&state).namespace.to_owned()),
        name: Some(id.name.clone()),
        subresource: None,
        watch: false,
        definition: admit::custom::definition(&state, id.kind.record_key()),
        rest: String::new(),
    };
    Request { method: "DELETE", target: Some(&target) }.authorise(&state, txn.actor(), txn.now()).is_ok()
}

/// Decides whether the references in a manifest that is being written take effect, and returns a warning about them.
///
/// References to owners that are gone count only when a client has just set them, which happens when a controller is slower than the
/// deletion of the owner. Those in a stack's file, or in an object of an earlier release, may come from another cluster.
pub fn admit(txn: &Transaction, id: &ManifestId, manifest: &mut Manifest, is_declared: bool) -> Option<String> {
    let state = txn.state();
    let same = id.manifest(&state).filter(|before| listed(before) == listed(manifest));
    (manifest.follows_owners, manifest.owners_writer) =
        same.map(|before| (before.follows_owners, before.owners_writer.clone())).unwrap_or_default();
    if manifest.follows_owners || listed(manifest).is_empty() {
        return None;
    }
    let warning = |text: &str| Some(format!("metadata.ownerReferences: {text}"));
    // Many controllers may only create their objects, and can lose nothing but those.
    if id.stored(&state).is_some() && !may_delete(txn, id) {
        return warning("has no effect, because you may not delete this object");
    }
    let mut finder = Finder::new(&state);
    let found = Vec::from_iter(listed(manifest).iter().map(|reference| {
        identify(&state, id, reference).map_or(Presence::Unknown, |owner| finder.presence(&owner, text(&reference["uid"])))
    }));
    if (is_declared || same.is_some()) && !found.contains(&Presence::Present) {
        return warning("has no effect, because no owner exists with its UID");
    }
    manifest.follows_owners = true;
    let can_be_protected = !txn.actor().is_admin() && !id.kind.is_custom();
    manifest.owners_writer = can_be_protected.then(|| json!(txn.actor()).to_string());
    if found.contains(&Presence::Unknown) {
        return warning("Roost cannot look an owner up, and keeps the object until it can");
    }
    warning("no owner exists with its UID, so the object will be deleted")
        .filter(|_| found.iter().all(|one| *one == Presence::Absent))
}
