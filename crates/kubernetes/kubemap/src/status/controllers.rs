//! The status of the workloads that keep pods running, and of their autoscalers.

use std::collections::BTreeMap;

use api::Span;
use api::plan::RolloutState;
use api::resource::manifest::ManifestWaitCause;
use kubeobject::Kind;
use serde_json::{Value, json};

use super::pod_status::wait_reason;
use super::pods::{self, Pod};
use super::workload::Workload;
use crate::document::{condition, explained, positive, set, text, time};
use crate::snapshot::{Snapshot, Stored};

const DEADLINE_EXCEEDED: &str = "ProgressDeadlineExceeded";

/// Kubernetes' default of `progressDeadlineSeconds`.
const DEFAULT_DEADLINE: u64 = 600;

/// The numbers of pods that are not stopping.
#[derive(Clone, Copy, Default, Hash)]
pub(super) struct Counts {
    pub all: usize,
    placed: usize,
    updated: usize,
    ready: usize,
    available: usize,
}

impl Counts {
    pub fn of<'p, 'a: 'p>(pods: impl IntoIterator<Item = &'p Pod<'a>>) -> Self {
        let mut counts = Self::default();
        for pod in pods.into_iter().filter(|pod| !pod.is_stopping()) {
            counts.all += 1;
            counts.placed += usize::from(pod.placement.is_some());
            counts.updated += usize::from(pod.is_updated());
            counts.ready += usize::from(pod.is_ready());
            counts.available += usize::from(pod.is_available());
        }
        counts
    }

    /// Returns the status of a ReplicaSet or ReplicationController.
    pub fn replica_status(self, generation: u64) -> Value {
        json!({
            "observedGeneration": generation, "replicas": self.all, "fullyLabeledReplicas": positive(self.all),
            "readyReplicas": positive(self.ready), "availableReplicas": positive(self.available),
        })
    }
}

pub(super) fn status(workload: &Workload<'_>) -> Value {
    let pods = pods::of(workload);
    let mut status = match workload.kind {
        Kind::Deployment => return deployment(workload, &pods),
        Kind::StatefulSet => stateful_set(workload, &pods),
        Kind::DaemonSet => daemon_set(workload, &pods),
        _ => Counts::of(&pods).replica_status(workload.generation()),
    };
    // These kinds have no condition for a failure. Helm reads `Stalled` and `Reconciling` on every kind.
    let holds = |name: &str| condition(name, Some(true), workload.changed());
    let stalled = failure(workload).map(|message| explained(holds("Stalled"), DEADLINE_EXCEEDED, &message));
    let reconciling = workload
        .waiting()
        .map(|wait| explained(holds("Reconciling"), wait_reason(wait.cause), &workload.snapshot.message(&wait.message)));
    set(&mut status, &["conditions"], stalled.or(reconciling).map(|one| vec![one]));
    status
}

fn deadline(workload: &Workload<'_>) -> Span {
    Span(workload.spec()["progressDeadlineSeconds"].as_u64().unwrap_or(DEFAULT_DEADLINE).saturating_mul(1000))
}

/// Returns why the current template has failed: the planner rolled it back, or the manifest has waited past its deadline.
fn failure(workload: &Workload<'_>) -> Option<String> {
    let snapshot = workload.snapshot;
    if let Some(wait) = workload.waiting() {
        return (snapshot.now.since(wait.since) >= deadline(workload)).then(|| snapshot.message(&wait.message));
    }
    let (job, rollout) = (workload.job?, workload.plan()?.rollout.as_ref()?);
    let has_failed = matches!(rollout.state, RolloutState::RollingBack | RolloutState::RolledBack)
        && rollout.to == job.revision
        && rollout.started >= job.created
        && workload.hash_at(rollout.to) == workload.hash;
    let cause = rollout.message.as_deref().unwrap_or_default();
    has_failed.then(|| format!("The rollout failed, so Roost restores the previous pods: {}", snapshot.message(cause)))
}

/// Whether a rollout continues after its deadline. The planner does not judge a first revision, which is overdue if none of its
/// pods is ready although each has had the time.
fn is_overdue(workload: &Workload<'_>, pods: &[Pod<'_>]) -> bool {
    let rollout = workload.plan().and_then(|planned| planned.rollout.as_ref());
    let is_late = |pod: &Pod<'_>| {
        let since = pod.placement.map(|placement| placement.placed).unwrap_or_default().max(workload.changed());
        !pod.is_ready()
            && (pod.report.is_some() || pod.reasons.is_some())
            && workload.snapshot.now.since(since) >= deadline(workload)
    };
    let mut updated = pods.iter().filter(|pod| pod.is_updated()).peekable();
    let has_failed = rollout.is_some_and(|rollout| rollout.message.is_some() && workload.hash_at(rollout.to) == workload.hash);
    let is_running = rollout.is_none_or(|rollout| rollout.state == RolloutState::Running);
    is_running && (has_failed || updated.peek().is_some() && updated.all(is_late))
}

/// Whether the rollout of the current template has been complete. Kubernetes keeps that verdict when pods fail or are added later.
fn was_complete(workload: &Workload<'_>) -> bool {
    let Some((job, plan)) = workload.job.zip(workload.plan()) else { return false };
    let is_done = match plan.rollout.as_ref().filter(|rollout| rollout.started >= job.created) {
        Some(rollout) => rollout.state == RolloutState::Done && rollout.to == job.revision,
        None => job.revision == 1 && plan.first_available.is_some_and(|at| at >= job.created),
    };
    is_done && workload.hash_at(job.revision) == workload.hash
}

fn deployment(workload: &Workload<'_>, pods: &[Pod<'_>]) -> Value {
    let (counts, desired, since) = (Counts::of(pods), workload.desired(), workload.changed());
    let entry = |name: &str, holds: Option<bool>, reason: &str, message: &str| {
        let mut entry = explained(condition(name, holds, since), reason, message);
        set(&mut entry, &["lastUpdateTime"], time(since));
        entry
    };
    let rolling = workload.job.filter(|job| !job.update.recreate);
    let tolerated = rolling.map_or(0, |job| job.update.limits(job.count, false).unavailable as usize);
    let available = match counts.available >= desired.saturating_sub(tolerated).max(usize::from(desired > 0)) {
        true => entry("Available", Some(true), "MinimumReplicasAvailable", "Deployment has minimum availability."),
        false => entry("Available", Some(false), "MinimumReplicasUnavailable", "Deployment does not have minimum availability."),
    };
    let about = |predicate: &str| format!("ReplicaSet {:?} {predicate}.", workload.revision(&workload.hash).name);
    let is_complete_now = [counts.all, counts.available] == [desired; 2] && (desired == 0 || workload.waiting().is_none());
    let is_complete = counts.all == counts.updated && (is_complete_now || was_complete(workload));
    let (holds, reason, message) = match failure(workload) {
        _ if workload.spec()["paused"] == true => (None, "DeploymentPaused", "Deployment is paused".to_owned()),
        Some(message) => (Some(false), DEADLINE_EXCEEDED, message),
        None if is_complete => (Some(true), "NewReplicaSetAvailable", about("has successfully progressed")),
        None if is_overdue(workload, pods) => (Some(false), DEADLINE_EXCEEDED, about("has timed out progressing")),
        None => (Some(true), "ReplicaSetUpdated", about("is progressing")),
    };
    let mut conditions = vec![available, entry("Progressing", holds, reason, &message)];
    if let Some(wait) = workload.waiting().filter(|wait| wait.cause == ManifestWaitCause::Refused) {
        conditions.push(entry("ReplicaFailure", Some(true), "FailedCreate", &workload.snapshot.message(&wait.message)));
    }
    json!({
        "observedGeneration": workload.generation(), "conditions": conditions,
        "replicas": positive(counts.all), "updatedReplicas": positive(counts.updated),
        "readyReplicas": positive(counts.ready), "availableReplicas": positive(counts.available),
        "unavailableReplicas": positive(desired.max(counts.all) - counts.available),
    })
}

/// Returns the oldest pod of each slot, so that a slot counts as updated only when its earlier pod has left.
fn oldest<'p, 'a>(pods: &'p [Pod<'a>]) -> Vec<&'p Pod<'a>> {
    let mut by_slot = BTreeMap::new();
    by_slot.extend(pods.iter().filter(|pod| !pod.is_stopping()).map(|pod| (pod.slot, pod)));
    by_slot.into_values().collect()
}

fn stateful_set(workload: &Workload<'_>, pods: &[Pod<'_>]) -> Value {
    let slots = oldest(pods);
    let counts = Counts::of(slots.iter().copied());
    // `rollout status` reads only the ready pods of this kind, so they must have run for the default stable time.
    let ready = if workload.spec()["minReadySeconds"].as_u64().unwrap_or(0) == 0 { counts.available } else { counts.ready };
    let current = pods.iter().rfind(|pod| !pod.is_updated()).map_or(&workload.hash, |pod| &pod.hash);
    json!({
        "observedGeneration": workload.generation(), "replicas": counts.all, "collisionCount": 0,
        "readyReplicas": positive(ready), "availableReplicas": counts.available,
        "currentReplicas": positive(slots.iter().filter(|pod| pod.hash == *current).count()),
        "updatedReplicas": positive(counts.updated),
        "currentRevision": workload.revision(current).name, "updateRevision": workload.revision(&workload.hash).name,
    })
}

fn daemon_set(workload: &Workload<'_>, pods: &[Pod<'_>]) -> Value {
    let (counts, desired) = (Counts::of(oldest(pods)), workload.desired());
    json!({
        "observedGeneration": workload.generation(), "desiredNumberScheduled": desired,
        "currentNumberScheduled": counts.placed.min(desired), "numberMisscheduled": counts.placed.saturating_sub(desired),
        "updatedNumberScheduled": positive(counts.updated), "numberReady": counts.ready,
        "numberAvailable": positive(counts.available), "numberUnavailable": positive(desired.saturating_sub(counts.available)),
    })
}

/// Returns the status of a HorizontalPodAutoscaler. The measured load is not part of the cluster state.
pub(super) fn autoscaler(snapshot: Snapshot<'_>, stored: Stored<'_>) -> Value {
    let reference = &stored.spec()["scaleTargetRef"];
    let target = Kind::of(reference).and_then(|kind| snapshot.manifest(kind, text(&reference["name"])));
    let workload = target.and_then(|target| Workload::of_manifest(snapshot, target));
    let (current, desired) = workload.map_or((0, 0), |one| (oldest(&pods::of(&one)).len(), one.desired()));
    let able = condition("AbleToScale", Some(stored.manifest.waiting.is_none()), stored.record.changed);
    let able = match &stored.manifest.waiting {
        Some(wait) => explained(able, "FailedGetScale", &snapshot.message(&wait.message)),
        None => explained(able, "ReadyForNewScale", "Roost's autoscaler sets the number of replicas"),
    };
    json!({
        "observedGeneration": stored.generation(), "currentReplicas": current, "desiredReplicas": desired, "conditions": [able],
    })
}
