//! Reads the finalizers of stored objects, which keep them after their deletion.

use api::{
    ClusterState,
    project::{ProjectId, ProjectScope},
    resource::{Kind, Manifest},
};
use serde_json::Value;

/// Keeps an owner until its dependents are gone.
pub const FOREGROUND: &str = "foregroundDeletion";
/// Keeps an owner until its dependents no longer name it.
pub const ORPHAN: &str = "orphan";
/// Shows that a CustomResourceDefinition waits for its objects.
pub const CLEANUP: &str = "customresourcecleanup.apiextensions.k8s.io";

/// Whether an object has been deleted, and is still stored.
pub fn is_terminating(document: &Value) -> bool {
    !document["metadata"]["deletionTimestamp"].is_null()
}

/// Returns the finalizers that keep an object. Those are left out whose work Roost does in another way, or does not need.
pub fn pending(document: &Value) -> impl Iterator<Item = &str> {
    let all = document["metadata"]["finalizers"].as_array().into_iter().flatten().filter_map(Value::as_str);
    all.filter(|name| match *name {
        CLEANUP | "kubernetes.io/pvc-protection" | "kubernetes.io/pv-protection" => false,
        "service.kubernetes.io/load-balancer-cleanup" => !document["spec"]["loadBalancerClass"].is_null(),
        _ => true,
    })
}

pub fn is_held(document: &Value) -> bool {
    pending(document).next().is_some()
}

pub fn has(document: &Value, finalizer: &str) -> bool {
    pending(document).any(|name| name == finalizer)
}

/// Describes the first finalizer that the deletion of a project has to wait for.
pub fn first_in(state: &ClusterState, project: ProjectId) -> Option<String> {
    state.records.in_scope(Kind::Manifest, ProjectScope::One(project)).find_map(|record| {
        let manifest = Manifest::of(record).filter(|manifest| manifest.kind() != "Event")?;
        Some(format!("the finalizer {} of {} {}", pending(&manifest.document).next()?, manifest.kind(), manifest.name()))
    })
}
