//! The garbage collector. It examines only the objects that the difference from the last state concerns, and a new leader starts
//! from an empty state.

use super::{
    owners::{self, Finder, references, text},
    steps::{Graph, Step, expiry},
};
use crate::kubernetes::manifests::{Manifests, namespaces, own::projects, stored::ManifestId};
use admit::Actor;
use api::{
    ClusterState, Name, Result, Span, Timestamp,
    cluster::event::EventReason,
    object::ObjectRef,
    primitives::diff::changed_keys,
    project::{ProjectId, ProjectScope},
    resource::{self, Manifest, Record},
};
use cluster::{Transaction, clock};
use kubemap::finalizers;
use kubeobject::{Failure, Kind};
use std::collections::{BTreeMap, BTreeSet};

static SYSTEM: Actor = Actor::system("collector");
const MANIFEST: resource::Kind = resource::Kind::Manifest;
/// The most objects in one transaction, during which other writes wait.
const BATCH_SIZE: usize = 64;
/// The delay before a step that has failed is tried again.
const RETRY_DELAY: Span = Span(15_000);
/// The time for which changes of workloads and servers are gathered before derived owners are looked up again.
const RECHECK_DELAY: Span = Span(1000);

/// What the garbage collector remembers between its passes.
#[derive(Default)]
pub struct Collector {
    seen: ClusterState,
    graph: Graph,
    /// The objects that may need a step.
    queue: BTreeSet<Name>,
    /// The objects that join the queue later.
    timers: BTreeSet<(Timestamp, Name)>,
    /// The objects whose last step has failed, each with its timer.
    failed: BTreeMap<Name, Timestamp>,
    /// The stored names of the terminating objects, by UID.
    terminating: BTreeMap<String, Name>,
    /// The terminating definitions.
    definitions: BTreeSet<Name>,
    /// The projects that are being deleted.
    projects: BTreeSet<ProjectId>,
    recheck: Option<Timestamp>,
}

impl Collector {
    /// Returns when a pass is due even if nothing changes.
    pub fn next_pass(&self) -> Option<Timestamp> {
        self.timers.first().map(|(at, _)| *at).into_iter().chain(self.recheck).min()
    }

    /// Queues the objects that the changes up to a committed state concern.
    fn follow(&mut self, new: &ClusterState, now: Timestamp) {
        // An empty state keeps no old plans and reports alive in a cluster without manifests.
        if new.records.of_kind(MANIFEST).next().is_none() && new.projects.all().all(|project| !project.deleting) {
            return *self = Self::default();
        }
        let old = std::mem::replace(&mut self.seen, new.clone());
        let (before, after) = (old.records.map(MANIFEST), new.records.map(MANIFEST));
        for name in changed_keys(&before, &after) {
            let [old_uid, new_uid] = [&old, new].map(|state| owners::uid(state, name).unwrap_or_default());
            before.get(name).into_iter().for_each(|record| self.forget(record, &old_uid));
            after.get(name).into_iter().for_each(|record| self.learn(new, record, &new_uid));
            if old_uid != new_uid || self.terminating.contains_key(&new_uid) {
                self.queue.extend(self.graph.dependents.get(&old_uid).into_iter().flatten().cloned());
            }
        }
        if !old.projects.is_same(&new.projects) {
            let deleting = BTreeSet::from_iter(new.projects.all().filter(|project| project.deleting).map(|project| project.id));
            let records =
                deleting.difference(&self.projects).flat_map(|id| new.records.in_scope(MANIFEST, ProjectScope::One(*id)));
            self.queue.extend(records.map(|record| record.name.clone()));
            self.projects = deleting;
        }
        if !(self.graph.derived.is_empty() && self.graph.stopping.is_empty() || derives_the_same(&old, new)) {
            self.recheck.get_or_insert(now.after(RECHECK_DELAY));
        }
    }

    fn forget(&mut self, record: &Record, uid: &str) {
        let name = &record.name;
        for owner in Manifest::of(record).into_iter().flat_map(references).map(|reference| text(&reference["uid"])) {
            if self.graph.dependents.get_mut(owner).is_some_and(|all| all.remove(name) && all.is_empty()) {
                self.graph.dependents.remove(owner);
            }
            self.queue.extend(self.terminating.get(owner).cloned());
        }
        for at in expiry(record).into_iter().chain(self.failed.remove(name)) {
            self.timers.remove(&(at, name.clone()));
        }
        self.terminating.remove(uid);
        self.definitions.remove(name);
        self.graph.unresolved.remove(name);
    }

    fn learn(&mut self, state: &ClusterState, record: &Record, uid: &str) {
        let (name, Some(manifest)) = (&record.name, Manifest::of(record)) else { return };
        for reference in references(manifest) {
            self.graph.dependents.entry(text(&reference["uid"]).to_owned()).or_default().insert(name.clone());
        }
        self.timers.extend(expiry(record).map(|at| (at, name.clone())));
        let is_terminating = finalizers::is_terminating(&manifest.document);
        if is_terminating {
            self.terminating.insert(uid.to_owned(), name.clone());
        }
        if is_terminating || manifest.follows_owners || self.projects.contains(&name.project()) {
            self.queue.insert(name.clone());
        }
        if manifest.kind() == Kind::CustomResourceDefinition.as_str() {
            self.queue.extend(std::mem::take(&mut self.graph.unresolved));
            if is_terminating {
                self.definitions.insert(name.clone());
                self.queue.extend(objects_of(state, manifest).cloned());
            }
        }
    }

    /// Takes the next objects that need a step from the queue.
    fn next_batch(&mut self, state: &ClusterState, now: Timestamp) -> Vec<Name> {
        self.follow(state, now);
        let (mut finder, graph) = (Finder::new(state), &mut self.graph);
        while self.timers.first().is_some_and(|(at, _)| *at <= now) {
            self.queue.extend(self.timers.pop_first().map(|(_, name)| name));
        }
        if self.recheck.take_if(|at| *at <= now).is_some() {
            self.queue.extend(std::mem::take(&mut graph.stopping));
            graph.derived.retain(|(uid, _), (owner, known)| {
                let Some(dependents) = graph.dependents.get(uid) else { return false };
                let is_same = finder.presence(owner, uid) == *known;
                self.queue.extend(dependents.iter().take_while(|_| !is_same).cloned());
                is_same
            });
        }
        let queued = std::iter::from_fn(|| self.queue.pop_first());
        queued.filter(|name| graph.next_step(&mut finder, name, now).is_some()).take(BATCH_SIZE).collect()
    }

    /// Decides again, on the state that guards the transaction.
    fn steps<'a>(&mut self, txn: &Transaction, batch: &'a [Name]) -> Vec<(&'a Name, Step)> {
        let state = txn.state();
        self.follow(&state, txn.now());
        let mut finder = Finder::new(&state);
        batch.iter().filter_map(|name| Some((name, self.graph.next_step(&mut finder, name, txn.now())?))).collect()
    }

    /// Sets the timer of an object whose step has failed, and returns whether that was its first failure.
    fn postpone(&mut self, name: &Name, at: Timestamp) -> bool {
        let earlier = self.failed.insert(name.clone(), at).map(|earlier| self.timers.remove(&(earlier, name.clone())));
        self.timers.insert((at, name.clone()));
        earlier.is_none()
    }
}

fn derives_the_same(old: &ClusterState, new: &ClusterState) -> bool {
    old.records.is_same(&new.records)
        && old.jobs.ptr_eq(&new.jobs)
        && old.job_plans.ptr_eq(&new.job_plans)
        && old.containers.ptr_eq(&new.containers)
        && old.servers.ptr_eq(&new.servers)
        && old.projects.is_same(&new.projects)
}

fn objects_of<'a>(state: &'a ClusterState, definition: &'a Manifest) -> impl Iterator<Item = &'a Name> {
    projects(state).flat_map(|project| Manifest::all(state, project, definition.name())).map(|(record, _)| &record.name)
}

/// Identifies a deleted definition that has neither objects nor finalizers left.
fn emptied(state: &ClusterState, definition: &Name) -> Option<ManifestId> {
    let id = ManifestId::of_record(state, definition)?;
    let own =
        id.manifest(state).filter(|own| finalizers::is_terminating(&own.document) && !finalizers::is_held(&own.document))?;
    objects_of(state, own).next().is_none().then_some(id)
}

impl Manifests {
    /// Takes one batch of steps, and returns whether there was any.
    pub async fn collect(&self, collector: &mut Collector) -> Result<bool> {
        let batch = collector.next_batch(&self.cluster.state(), clock::now());
        if batch.is_empty() {
            return self.finish_deletions(collector).await.map(|()| false);
        }
        if batch.len() > 1 && self.take_steps(collector, &batch).await.is_ok() {
            return Ok(true);
        }
        // One object that cannot be deleted must not hold up the others.
        for name in &batch {
            if let Err(refusal) = self.take_steps(collector, std::slice::from_ref(name)).await
                && collector.postpone(name, clock::now().after(RETRY_DELAY))
            {
                let message = format!("cannot be deleted yet: {}", refusal.message);
                self.cluster.record(&SYSTEM, ObjectRef::new(MANIFEST, name), EventReason::Failed, message);
            }
        }
        Ok(true)
    }

    async fn take_steps(&self, collector: &mut Collector, batch: &[Name]) -> Result<(), Failure> {
        let stage = |txn: &mut Transaction| {
            collector.steps(txn, batch).iter().try_for_each(|(name, step)| self.stage_collection(txn, name, step))
        };
        self.transact(&SYSTEM, false, stage).await.map(drop)
    }

    /// Removes the definitions and namespaces that no longer wait. The queue must be empty, because the dependents of a custom
    /// resource can be collected only while its kind is known.
    async fn finish_deletions(&self, collector: &Collector) -> Result<()> {
        let (state, mut result) = (&collector.seen, Ok(()));
        for name in collector.definitions.iter().filter(|name| emptied(state, name).is_some()).collect::<Vec<_>>() {
            let stage = |txn: &mut Transaction| emptied(&txn.state(), name).map_or(Ok(()), |id| self.stage_erase(txn, &id));
            result = result.and(self.cluster.transact(&SYSTEM, false, stage).await.map(drop));
        }
        for project in &collector.projects {
            if namespaces::finalized(state, *project).is_some() {
                let stage = |txn: &mut Transaction| namespaces::stage_finalized(txn, *project);
                result = result.and(self.cluster.transact(&SYSTEM, false, stage).await.map(drop));
            }
        }
        result
    }
}
