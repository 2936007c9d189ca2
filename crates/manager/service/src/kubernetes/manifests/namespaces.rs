//! Creates, changes and deletes the projects that Namespaces show.

use super::{
    Deletion, Manifests, Outcome,
    access::LAST_APPLIED,
    cluster_objects::{check_version, metadata_changes, reference, requested, shown},
    failure,
};
use crate::{access::projects, state::objects::edit::stage_patch};
use admit::{Actor, Verb};
use api::{
    ClusterState, Name,
    object::MetadataPatch,
    project::{self, Project, ProjectId},
};
use cluster::Transaction;
use kubemap::{
    finalizers,
    pod_security::{ENFORCE_LABEL, Level},
};
use kubeobject::{
    Failure, Kind, Reason, Result,
    write::{Change, Write, Written},
};

/// The annotation of a project whose deletion begins when its objects have no finalizers left.
const FINALIZING: &str = "roost/finalizing";

impl Manifests {
    pub(super) async fn write_namespace(&self, actor: &Actor, write: Write, dry_run: bool) -> Result<Outcome> {
        self.transact(actor, dry_run, |txn| stage_namespace(txn, &write)).await.map(|(outcome, _)| outcome)
    }

    /// Starts to delete a project with all its objects and their data.
    pub(super) async fn delete_namespace(&self, actor: &Actor, deletion: Deletion, dry_run: bool) -> Result<()> {
        actor.may(Verb::Administer).map_err(failure)?;
        // Volumes without a record are known from the servers' reports.
        self.cluster.wait_for_reports().await;
        self.transact(actor, dry_run, |txn| stage_deletion(txn, &deletion)).await.map(drop)
    }
}

fn forbidden(name: &str, why: &str) -> Failure {
    Failure::about(Reason::Forbidden, Kind::Namespace, name, &format!("is forbidden: {why}"))
}

fn stage_namespace(txn: &mut Transaction, write: &Write) -> Result<Outcome> {
    let (Change::Create(body) | Change::Replace(body) | Change::Patch(_, body)) = &write.change;
    let name = write.name.as_deref().or(body["metadata"]["name"].as_str()).unwrap_or_default();
    if !txn.actor().is_admin() {
        return confirm_unchanged(txn, write, name);
    }
    let current = shown(txn, Kind::Namespace, name).ok();
    let created = current.is_none();
    let Written { document, mut warnings } = requested(txn, write, name, current)?;
    if !document["metadata"]["ownerReferences"][0].is_null() {
        warnings.push("metadata.ownerReferences: has no effect. A namespace is never deleted with an owner.".to_owned());
    }
    projects::stage_record(txn, &Name::parse("project", name).map_err(failure)?).map_err(failure)?;
    let changes = metadata_changes(&shown(txn, Kind::Namespace, name)?, &document);
    if changes.labels.get(ENFORCE_LABEL).and_then(Option::as_deref).is_some_and(|level| Level::parse(level).is_none()) {
        return Err(forbidden(name, &format!("the label {ENFORCE_LABEL} must be privileged, baseline or restricted")));
    }
    if !document["metadata"]["finalizers"][0].is_null() {
        return Err(forbidden(name, "a namespace cannot keep finalizers; put one on an object in it"));
    }
    stage_patch(txn, &reference(Kind::Namespace, name), &changes).map_err(failure)?;
    Ok(Outcome { document: shown(txn, Kind::Namespace, name)?, warnings, created })
}

/// Lets a deployer declare its own namespace, and stores nothing. Only administrators set labels, because the network policies of
/// other projects select by them.
fn confirm_unchanged(txn: &Transaction, write: &Write, name: &str) -> Result<Outcome> {
    let (state, refusal) = (txn.state(), forbidden(name, "only administrators create and change namespaces"));
    let there = state.projects.id_of(name).and_then(|id| txn.actor().in_project(&state, id, txn.now()).ok());
    if there.is_none_or(|actor| actor.may(Verb::Deploy).is_err()) {
        return Err(refusal);
    }
    let current = shown(txn, Kind::Namespace, name)?;
    let Written { document, warnings } = requested(txn, write, name, Some(current.clone()))?;
    let mut changes = metadata_changes(&current, &document);
    // kubectl adds this annotation by itself, and Helm this label.
    changes.annotations.remove(LAST_APPLIED);
    changes.labels.retain(|key, value| key != "name" || value.as_deref() != Some(name));
    if changes == MetadataPatch::default() { Ok(Outcome { document: current, warnings, created: false }) } else { Err(refusal) }
}

fn stage_deletion(txn: &mut Transaction, deletion: &Deletion) -> Result<()> {
    let (name, conditions) = (deletion.name.as_str(), &deletion.options["preconditions"]);
    let current = shown(txn, Kind::Namespace, name)?;
    if name == project::DEFAULT {
        return Err(forbidden(name, "this namespace may not be deleted"));
    }
    if conditions["uid"].is_string() && conditions["uid"] != current["metadata"]["uid"] {
        return Err(Failure::about(Reason::Conflict, Kind::Namespace, name, "has another UID than the precondition"));
    }
    check_version(txn, Kind::Namespace, name, &conditions["resourceVersion"])?;
    let state = txn.state();
    if let Some(project) = state.projects.id_of(name) {
        super::claims::check_nothing_retained(&state, project).map_err(|error| forbidden(name, &error.message))?;
        if let Some(stored) = state.projects.get(project).filter(|_| finalizers::first_in(&state, project).is_some()) {
            txn.put(&Project { deleting: true, ..Project::clone(stored) }).map_err(failure)?;
            let object = reference(Kind::Namespace, name);
            return txn
                .edit_metadata(&object, |own| drop(own.annotations.insert(FINALIZING.into(), "true".into())))
                .map_err(failure);
        }
    }
    projects::stage_forced_deletion(txn, &Name::parse("project", name).map_err(failure)?).map_err(failure)
}

/// Returns the name of a deleted namespace that has waited for finalizers, once they are gone.
pub(super) fn finalized(state: &ClusterState, project: ProjectId) -> Option<&Name> {
    let name = &state.projects.get(project).filter(|project| project.deleting)?.name;
    let waits = state.metadata.get(&reference(Kind::Namespace, name.as_str()).path())?.annotations.contains_key(FINALIZING);
    (waits && finalizers::first_in(state, project).is_none()).then_some(name)
}

/// Starts to delete the project of a [`finalized`] namespace.
pub(super) fn stage_finalized(txn: &mut Transaction, project: ProjectId) -> api::Result<()> {
    let state = txn.state();
    let Some(name) = finalized(&state, project) else { return Ok(()) };
    super::claims::check_nothing_retained(&state, project)?;
    txn.edit_metadata(&reference(Kind::Namespace, name.as_str()), |own| drop(own.annotations.remove(FINALIZING)))?;
    projects::stage_forced_deletion(txn, name)
}
