//! Creates, changes and deletes the projects that Namespaces show.

use super::{
    Deletion, Manifests, Outcome,
    access::LAST_APPLIED,
    cluster_objects::{check_version, metadata_changes, reference, requested, shown},
    failure, safeguards,
};
use crate::{objects::edit::stage_patch, projects};
use admit::{Actor, Verb};
use api::{Name, object::MetadataPatch, project};
use cluster::Transaction;
use kubemap::pod_security::{ENFORCE_LABEL, Level};
use kubeobject::{
    Failure, Kind, Reason, Result,
    write::{Change, Write, Written},
};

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
    let Written { document, warnings } = requested(txn, write, name, current)?;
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
        safeguards::check_all_finalizers(&state, project)?;
        super::claims::check_nothing_retained(&state, project).map_err(|error| forbidden(name, &error.message))?;
    }
    projects::stage_forced_deletion(txn, &Name::parse("project", name).map_err(failure)?).map_err(failure)
}
