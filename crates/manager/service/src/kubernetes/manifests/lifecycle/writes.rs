//! The rules for writes of Leases, Events, Ingress classes, the status of built-in kinds, and objects that have been deleted.

use super::owners;
use crate::kubernetes::manifests::{
    Manifests,
    stored::{ManifestId, set, take},
};
use api::{ClusterState, Error, Result, resource::Manifest};
use cluster::Transaction;
use kubemap::{finalizers, ingress_class, names::VERSION_SHIFT};
use kubeobject::{
    Failure, Kind, Reason,
    write::{Change, Write},
};
use serde_json::Value;
use std::sync::Arc;

/// The most Events that clients have written in one project. A further one replaces the one that was changed longest ago.
const EVENTS_MAX: usize = 500;
/// The most bytes of an Event as JSON, so that Events take at most a quarter of a project's space for manifests.
const EVENT_BYTES_MAX: usize = 16 << 10;

fn derived_status(kind: Kind, unless: &str) -> Failure {
    Failure::new(
        Reason::MethodNotAllowed,
        format!("Roost derives the status of this {}, so it cannot be written{unless}", kind.as_str()),
    )
}

/// Refuses to write the status of a kind for which no controller can own it.
pub fn check_status(write: &Write) -> Result<(), Failure> {
    let kind = write.resource.kind;
    let is_writable = kind.is_custom() || matches!(kind, Kind::Ingress | Kind::Service | Kind::CustomResourceDefinition);
    if write.is_status && !is_writable { Err(derived_status(kind, "")) } else { Ok(()) }
}

/// Checks a request against the object that it changes.
pub fn check_request(state: &ClusterState, id: &ManifestId, write: &Write) -> Result<(), Failure> {
    let Some(stored) = id.manifest(state) else { return Ok(()) };
    match (id.kind, &write.change) {
        (Kind::Ingress, _) if write.is_status && !ingress_class::is_foreign(state, stored) => {
            Err(derived_status(id.kind, " unless its class is another controller's"))
        }
        (Kind::Service, _) if write.is_status && stored.document["spec"]["loadBalancerClass"].is_null() => {
            Err(derived_status(id.kind, " unless it has a loadBalancerClass"))
        }
        (Kind::Lease, Change::Replace(body) | Change::Patch(_, body)) => {
            match owners::text(&body["metadata"]["resourceVersion"]).parse::<u64>() {
                // Version 0, and one that the store has not reached, would pass every comparison.
                Ok(version) if version == 0 || version >> VERSION_SHIFT > state.revision => {
                    Err(Failure::about(Reason::Conflict, id.kind, &id.name, "never had this resourceVersion"))
                }
                _ => Ok(()),
            }
        }
        _ => Ok(()),
    }
}

/// Gives a new Ingress without a class the default one. Another controller's Ingress keeps its class if a write omits that.
pub fn apply_default_class(state: &ClusterState, id: &ManifestId, document: &mut Value) {
    if id.kind == Kind::Ingress && ingress_class::name(document).is_none() {
        let class = match id.manifest(state) {
            Some(before) => ingress_class::name(&before.document).filter(|_| ingress_class::is_foreign(state, before)),
            None => ingress_class::default(state),
        };
        set(document, &["spec", "ingressClassName"], class.into());
    }
}

/// Completes a manifest that is about to be staged, makes room for an Event, and returns the warnings.
pub fn prepare(txn: &mut Transaction, id: &ManifestId, manifest: &mut Manifest, is_declared: bool) -> Result<Vec<String>> {
    let state = txn.state();
    let mut warnings = Vec::from_iter(owners::admit(txn, id, manifest, is_declared));
    if is_declared && finalizers::is_terminating(&manifest.document) {
        warnings.push("it has been deleted, and goes with its last finalizer; apply it again then".to_owned());
    }
    if id.kind == Kind::Ingress {
        manifest.foreign_class = ingress_class::decide(&state, &manifest.document, id.manifest(&state));
        warnings.extend(ingress_class::warning(&state, manifest));
    }
    if id.kind == Kind::Event {
        if manifest.document.to_string().len() > EVENT_BYTES_MAX || finalizers::is_held(&manifest.document) {
            return Err(Error::usage(format!("an Event has at most {EVENT_BYTES_MAX} bytes, and no finalizers")));
        }
        let all = || Manifest::all(&state, id.project(), id.kind.as_str()).map(|(record, _)| record);
        if id.stored(&state).is_none() && all().count() >= EVENTS_MAX {
            all().min_by_key(|record| record.changed).map_or(Ok(()), |oldest| txn.remove(oldest))?;
        }
    }
    Ok(warnings)
}

/// Stages a deleted workload without its job, which may be gone already. The job's admission cannot check a new spec.
pub fn stage_terminating_workload(txn: &mut Transaction, id: &ManifestId, manifest: Manifest, current: &Value) -> Result<()> {
    if manifest.document["spec"] != current["spec"] {
        return Err(Error::conflict(format!(
            "{} {} has been deleted, so only its metadata can change",
            id.kind.as_str(),
            id.name
        )));
    }
    id.stage(txn, manifest).map(drop)
}

impl Manifests {
    /// Stages the status in the document of a built-in kind. None of Roost's objects depends on it.
    pub(in crate::kubernetes::manifests) fn stage_status(txn: &mut Transaction, id: &ManifestId, written: &Value) -> Result<()> {
        let state = txn.state();
        let mut manifest = id.manifest(&state).cloned().ok_or_else(|| Error::not_found(format!("no {}", id.object())))?;
        let document = Arc::make_mut(&mut manifest.document);
        take(document, "", "status");
        set(document, &["status"], written["status"].clone());
        set(document, &["metadata", "managedFields"], written["metadata"]["managedFields"].clone());
        id.stage(txn, manifest).map(drop)
    }
}
