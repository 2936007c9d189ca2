//! The checks of a write or a deletion that protect pods and data, and that depend on other objects.

use super::{cluster_objects::reference, stored::ManifestId};
use api::{
    ClusterState,
    project::{ProjectId, ProjectScope},
    resource::{self, Manifest},
};
use kubemap::{
    pod_security::{ENFORCE_LABEL, Level},
    status,
};
use kubeobject::{Failure, Kind, Reason, Result};
use serde_json::Value;

/// The finalizers of Kubernetes' own controllers, whose work Roost does or does not need.
const BUILT_IN_FINALIZERS: [&str; 4] = [
    "foregroundDeletion",
    "kubernetes.io/pvc-protection",
    "kubernetes.io/pv-protection",
    "service.kubernetes.io/load-balancer-cleanup",
];

fn refuse(id: &ManifestId, why: &str) -> Failure {
    Failure::about(Reason::Refused, id.kind, &id.name, &format!("is forbidden: {why}"))
}

fn manifests(state: &ClusterState, project: ProjectId) -> impl Iterator<Item = (ManifestId, &Value)> {
    let records = state.records.in_scope(resource::Kind::Manifest, ProjectScope::One(project));
    records.filter_map(|record| Some((ManifestId::of_record(state, &record.name)?, &*Manifest::of(record)?.document)))
}

/// Checks a document that replaces `current`. What is stored already stays valid.
pub(super) fn check_write(state: &ClusterState, id: &ManifestId, document: &Value, current: Option<&Value>) -> Result<()> {
    let pod = id.pod(document);
    if !pod.is_null() && current.is_none_or(|current| id.pod(current) != pod) {
        check_pod_security(state, id, pod)?;
    }
    if current.is_none() && matches!(id.kind, Kind::StatefulSet | Kind::PersistentVolumeClaim) {
        check_claims(state, id, document)?;
    }
    Ok(())
}

fn check_pod_security(state: &ClusterState, id: &ManifestId, pod: &Value) -> Result<()> {
    let namespace = state.metadata_of(&reference(Kind::Namespace, id.snapshot(state).namespace));
    let Some(name) = namespace.and_then(|mut metadata| metadata.labels.remove(ENFORCE_LABEL)) else { return Ok(()) };
    // Kubernetes also takes an unknown level for the strictest one.
    let violations = Level::parse(&name).unwrap_or(Level::Restricted).violations(pod);
    if violations.is_empty() {
        Ok(())
    } else {
        Err(refuse(id, &format!("violates PodSecurity {name:?}: {}", violations.join("; "))))
    }
}

/// Refuses a new claim or StatefulSet whose pods would start with an empty volume instead of the data that was meant.
fn check_claims(state: &ClusterState, id: &ManifestId, document: &Value) -> Result<()> {
    let is_set = id.kind == Kind::StatefulSet;
    let mut claims = if is_set { templates(document).collect() } else { vec![document] }.into_iter();
    if claims.any(|claim| {
        claim["spec"]["volumeName"].as_str().is_some_and(|name| !name.is_empty()) || !claim["spec"]["selector"].is_null()
    }) {
        return Err(refuse(
            id,
            "a claim cannot be bound to a PersistentVolume; remove volumeName and selector to get an empty volume",
        ));
    }
    let clash = manifests(state, id.project()).find_map(|(other, stored)| match other.kind {
        Kind::PersistentVolumeClaim if is_set && !other.is_retained(state) && names_claim(document, &other.name) => {
            Some((id.name.clone(), other.name))
        }
        Kind::StatefulSet if !is_set && names_claim(stored, &id.name) => Some((other.name, id.name.clone())),
        _ => None,
    });
    let Some((set, claim)) = clash else { return Ok(()) };
    let why = format!("the claim templates of StatefulSet {set} cannot use a claim {claim} that was created separately");
    Err(refuse(id, &format!("{why}; name that claim in the pod's volumes instead of using a template")))
}

fn templates(set: &Value) -> impl Iterator<Item = &Value> {
    set["spec"]["volumeClaimTemplates"].as_array().into_iter().flatten()
}

/// Whether a claim has the name `<template>-<StatefulSet>-<ordinal>`.
fn names_claim(set: &Value, claim: &str) -> bool {
    let name = |object: &Value| object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
    let stem =
        claim.rsplit_once('-').filter(|(_, ordinal)| ordinal.parse::<u32>().is_ok_and(|number| number.to_string() == *ordinal));
    stem.is_some_and(|(stem, _)| templates(set).any(|template| format!("{}-{}", name(template), name(set)) == stem))
}

/// Refuses to delete an object while it has a finalizer. No controller would remove that, so the deletion cannot wait for it.
pub(super) fn check_finalizers(id: &ManifestId, document: &Value) -> Result<()> {
    let all = document["metadata"]["finalizers"].as_array().into_iter().flatten().filter_map(Value::as_str);
    match all.into_iter().find(|name| !BUILT_IN_FINALIZERS.contains(name)) {
        Some(name) => Err(refuse(id, &format!("it has the finalizer {name}; remove that first"))),
        None => Ok(()),
    }
}

/// Like [`check_finalizers`], for every object of a namespace.
pub(super) fn check_all_finalizers(state: &ClusterState, project: ProjectId) -> Result<()> {
    manifests(state, project).try_for_each(|(id, document)| check_finalizers(&id, document))
}

/// Refuses an eviction that a PodDisruptionBudget does not allow now. `kubectl drain` repeats it after this status.
pub(super) fn check_budgets(state: &ClusterState, pod: &ManifestId) -> Result<()> {
    let Some(why) = status::eviction_obstacle(pod.snapshot(state), &pod.name) else { return Ok(()) };
    Err(Failure::about(Reason::TooManyRequests, pod.kind, &pod.name, &format!("cannot be evicted: {why}")))
}
