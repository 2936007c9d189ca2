//! The rules for manifests that concern service accounts and the objects that Roost provides for them.

use super::stored::ManifestId;
use crate::kubernetes::errors::derived;
use api::{ClusterState, spec::PodTemplate};
use kubemap::status::in_cluster::provided_name;
use kubeobject::{Failure, Kind, Reason};
use serde_json::Value;

/// Whether Roost itself provides the object of this name.
pub(super) fn is_provided(id: &ManifestId) -> bool {
    provided_name(id.project(), id.kind) == Some(id.name.as_str())
}

/// Refuses a new object that would hide a provided one, or that waits for a token. Those of earlier releases stay writable.
pub(super) fn check_new(state: &ClusterState, id: &ManifestId, document: &Value) -> Result<(), Failure> {
    let is_for_token = id.kind == Kind::Secret && document["type"] == "kubernetes.io/service-account-token";
    if id.stored(state).is_some() {
        Ok(())
    } else if is_for_token && document["data"]["token"].is_null() {
        let why =
            "would stay empty, because Roost puts no tokens into Secrets: use `kubectl create token`, or a projected volume";
        Err(Failure::about(Reason::Forbidden, id.kind, &id.name, why))
    } else if is_provided(id) {
        Err(derived(id.kind, &id.name))
    } else {
        Ok(())
    }
}

/// Removes the account from a template that an earlier release has compiled without one, so that its pods are not replaced.
pub(super) fn keep_absent(template: &mut PodTemplate, running: &PodTemplate) {
    if running.service_account.is_none() {
        template.service_account = None;
        template.containers.iter_mut().flat_map(|container| &mut container.bundle_mounts).for_each(|mount| mount.tokens.clear());
    }
}
