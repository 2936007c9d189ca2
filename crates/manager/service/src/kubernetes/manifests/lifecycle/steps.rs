//! Decides what garbage collection does next with one object. Every step follows from the stored objects, so any leader can take it.

use super::{
    marks::{Propagation, edit_list},
    owners::{self, Finder, Presence, references, text},
};
use crate::kubernetes::{
    errors::failure,
    manifests::{Manifests, own::own_job, stored::ManifestId},
};
use admit::Actor;
use api::{
    ClusterState, Name, Span, Timestamp,
    cluster::event::EventReason,
    resource::{Manifest, Record},
};
use cluster::Transaction;
use kubemap::finalizers::{self, FOREGROUND, ORPHAN};
use kubeobject::{Failure, Kind};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// How long an Event stays after its last change. Kubernetes has the same default.
const EVENT_LIFETIME: Span = Span(3_600_000);
/// The most owners that the search for a cycle visits.
const ANCESTORS_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Deletes an object that has lost all its owners. It has the `DeleteOptions`.
    Collect(Value),
    /// Keeps an object that has lost its owners, because it is protected from the caller that named them.
    Keep,
    /// Removes these references.
    Detach(Vec<Value>),
    /// Deletes an expired Event, or an object whose definition or namespace has been deleted.
    Purge,
    /// Deletes the job of a terminating workload.
    StopPods,
    /// Removes a finalizer of the collector.
    Release(&'static str),
    /// Removes a terminating object that has no finalizer left.
    Finish,
}

/// Returns when a record expires, if it is an Event.
pub fn expiry(record: &Record) -> Option<Timestamp> {
    Manifest::of(record).filter(|own| own.kind() == Kind::Event.as_str()).map(|_| record.changed.after(EVENT_LIFETIME))
}

/// The relations between stored objects, and what they wait for besides changes of manifests.
#[derive(Default)]
pub struct Graph {
    /// The stored names of the dependents, by the UID of their owner.
    pub dependents: BTreeMap<String, BTreeSet<Name>>,
    /// The owners that can go without a change of their record, by UID and record name, each as it was last seen.
    pub derived: BTreeMap<(String, Name), (ManifestId, Presence)>,
    /// The dependents that name an unknown kind.
    pub unresolved: BTreeSet<Name>,
    /// The workloads that wait for their pods to stop.
    pub stopping: BTreeSet<Name>,
}

impl Graph {
    pub fn next_step(&mut self, finder: &mut Finder<'_>, name: &Name, now: Timestamp) -> Option<Step> {
        let state = finder.state;
        let id = ManifestId::of_record(state, name)?;
        let manifest = id.manifest(state)?;
        let is_terminating = finalizers::is_terminating(&manifest.document);
        if !is_terminating && (is_condemned(state, &id, manifest) || expiry(id.stored(state)?).is_some_and(|at| at <= now)) {
            return Some(Step::Purge);
        }
        let found = Vec::from_iter(references(manifest).iter().map(|one| (one, self.presence(finder, &id, one))));
        let stays = found.iter().any(|(_, owner)| !matches!(owner, Presence::Absent | Presence::Waiting));
        let lost = found.iter().filter(|(_, owner)| !matches!(owner, Presence::Present | Presence::Unknown));
        let lost = Vec::from_iter(lost.map(|(reference, _)| Value::clone(reference)));
        if stays && !lost.is_empty() {
            Some(Step::Detach(lost))
        } else if is_terminating {
            self.terminate(state, &id, &manifest.document)
        } else if lost.is_empty() {
            None
        } else if is_protected(state, &id, manifest) {
            Some(Step::Keep)
        } else {
            let has_parts = id.kind.pod_template().is_some() || self.dependents_of(state, &id).next().is_some();
            let waits = has_parts && found.iter().any(|(_, owner)| *owner == Presence::Waiting);
            Some(Step::Collect(json!({"propagationPolicy": waits.then_some("Foreground")})))
        }
    }

    fn presence(&mut self, finder: &mut Finder<'_>, dependent: &ManifestId, reference: &Value) -> Presence {
        let (state, uid) = (finder.state, text(&reference["uid"]));
        let Some(owner) = owners::identify(state, dependent, reference) else {
            self.unresolved.insert(dependent.record.clone());
            return Presence::Unknown;
        };
        let presence = finder.presence(&owner, uid);
        // The claim of a slot gets a new UID in place.
        let is_recorded = owner.kind != Kind::PersistentVolumeClaim && owners::uid(state, &owner.record).as_deref() == Some(uid);
        if presence != Presence::Absent && !is_recorded {
            self.derived.entry((uid.to_owned(), owner.record.clone())).or_insert((owner, presence));
        }
        presence
    }

    /// Returns an owner's dependents, each with its reference. An object of another namespace is not one, whichever UID it names.
    fn dependents_of<'a>(
        &'a self,
        state: &'a ClusterState,
        owner: &'a ManifestId,
    ) -> impl Iterator<Item = (&'a Name, &'a Value)> {
        let uid = owners::uid(state, &owner.record).unwrap_or_default();
        self.dependents.get(&uid).into_iter().flatten().filter_map(move |name| {
            let id = ManifestId::of_record(state, name)?;
            let is_owner = |one: &Value| owners::identify(state, &id, one).is_some_and(|found| found.record == owner.record);
            Some((name, references(id.manifest(state)?).iter().find(|one| one["uid"] == uid && is_owner(one))?))
        })
    }

    fn terminate(&mut self, state: &ClusterState, id: &ManifestId, document: &Value) -> Option<Step> {
        let propagation = Propagation::of(document);
        if id.kind == Kind::Pod || (propagation == Propagation::Foreground && id.kind.pod_template().is_some()) {
            let job = id.job().ok()?;
            let spec = state.jobs.get(&job);
            // A Pod that has ended keeps its result for the controller of its finalizer.
            let has_ended = spec.and_then(|spec| plan::task_status(state, spec)?.ended).is_some();
            let must_stop = own_job(state, id).is_some() && !(id.kind == Kind::Pod && has_ended);
            if must_stop || (spec.is_none() && state.job_plans.get(&job).is_some_and(|plan| !plan.placements.is_empty())) {
                self.stopping.insert(id.record.clone());
                return must_stop.then_some(Step::StopPods);
            }
        }
        let mut dependents = self.dependents_of(state, id);
        match propagation {
            Propagation::Orphan => dependents.next().is_none().then_some(Step::Release(ORPHAN)),
            Propagation::Foreground => {
                let cycle = waiting_ancestors(state, id);
                let is_blocked = dependents.any(|(name, own)| own["blockOwnerDeletion"] == true && !cycle.contains(name));
                (!is_blocked).then_some(Step::Release(FOREGROUND))
            }
            Propagation::Background => (!finalizers::is_held(document)).then_some(Step::Finish),
        }
    }
}

/// Returns an object and the owners that wait for it, directly or not. Waiting for one of them in turn would never end.
fn waiting_ancestors(state: &ClusterState, id: &ManifestId) -> BTreeSet<Name> {
    let (mut found, mut open, mut finder) = (BTreeSet::from([id.record.clone()]), vec![id.clone()], Finder::new(state));
    while let Some(one) = open.pop().filter(|_| found.len() < ANCESTORS_MAX) {
        for reference in one.manifest(state).into_iter().flat_map(references) {
            open.extend(owners::identify(state, &one, reference).filter(|owner| {
                finder.presence(owner, text(&reference["uid"])) == Presence::Waiting && found.insert(owner.record.clone())
            }));
        }
    }
    found
}

/// Whether an object goes with its definition, or ahead of its namespace. The other objects of a namespace stay until the last
/// finalizer is gone, because its controller may run there.
fn is_condemned(state: &ClusterState, id: &ManifestId, manifest: &Manifest) -> bool {
    let definition = manifest.definition.as_ref().and_then(|name| admit::custom::definition(state, name));
    let goes_first = id.kind.is_custom() || finalizers::is_held(&manifest.document);
    definition.is_some_and(|definition| definition.is_terminating())
        || (goes_first && state.projects.get(id.project()).is_some_and(|project| project.deleting))
}

/// The writer counts with the rights that it had, because a controller's account is often deleted together with the owners.
fn is_protected(state: &ClusterState, id: &ManifestId, manifest: &Manifest) -> bool {
    let Some(writer) = &manifest.owners_writer else { return false };
    !api::json::from_str::<Actor>(writer).is_ok_and(|writer| owners::check_unprotected(state, &writer, id).is_ok())
}

impl Manifests {
    pub(super) fn stage_collection(&self, txn: &mut Transaction, name: &Name, step: &Step) -> Result<(), Failure> {
        let state = txn.state();
        let Some(id) = ManifestId::of_record(&state, name) else { return Ok(()) };
        let mut manifest = id.manifest(&state).cloned().unwrap_or_default();
        match step {
            Step::Collect(options) => return self.stage_deletion(txn, &id, options),
            Step::Purge => return self.stage_request(txn, &id, None).map_err(failure),
            Step::StopPods => return Self::stage_stop(txn, &id).map_err(failure),
            Step::Finish => {}
            Step::Keep => {
                (manifest.follows_owners, manifest.owners_writer) = (false, None);
                let why =
                    "not deleted with its owners: it belongs to a workload with more rights than the caller that named them";
                txn.event(id.object(), EventReason::Failed, why);
            }
            Step::Detach(lost) => {
                let (before, document) = (Arc::clone(&manifest.document), Arc::make_mut(&mut manifest.document));
                edit_list(document, "ownerReferences", |all| all.retain(|one| !lost.contains(one)));
                kubeobject::ownership::record_removal(id.kind.preferred(), &before, document);
            }
            Step::Release(own) => {
                edit_list(Arc::make_mut(&mut manifest.document), "finalizers", |all| all.retain(|one| one != own))
            }
        }
        id.stage(txn, manifest).and_then(|_| self.stage_finalized(txn, &id)).map_err(failure)
    }
}
