//! Changes the servers that Nodes show. Setting `unschedulable` cordons the server, and clearing it also ends a drain.

use super::{
    Manifests, Outcome,
    cluster_objects::{changed_keys, metadata_changes, reference, requested, shown},
    failure,
    stored::ManifestId,
};
use crate::state::objects::edit::stage_patch;
use admit::{Actor, Verb, manifests::owner_of};
use api::{
    cluster::server::ServerSpec,
    object::{ObjectKind, ObjectRef},
    spec::{JobSpec, Taint},
};
use cluster::Transaction;
use kubeobject::{
    Failure, Kind, Reason, Result,
    failure::Cause,
    write::{Change, Write, Written},
};
use serde_json::Value;

const TAINTS_MAX: usize = 64;
const TAINT_BYTES_MAX: usize = 400;

impl Manifests {
    pub(super) async fn write_node(&self, actor: &Actor, write: Write, dry_run: bool) -> Result<Outcome> {
        actor.may(Verb::Administer).map_err(failure)?;
        if matches!(write.change, Change::Create(_)) {
            return Err(Failure::new(Reason::MethodNotAllowed, "a node cannot be created: join a server to the cluster"));
        }
        self.transact(actor, dry_run, |txn| stage_node(txn, &write)).await.map(|(outcome, _)| outcome)
    }
}

fn stage_node(txn: &mut Transaction, write: &Write) -> Result<Outcome> {
    let name = write.name.as_deref().unwrap_or_default();
    let current = shown(txn, Kind::Node, name)?;
    let Written { document, warnings } = requested(txn, write, name, Some(current.clone()))?;
    if let Some(field) =
        changed_keys(&current["spec"], &document["spec"]).find(|field| !["unschedulable", "taints"].contains(&field.as_str()))
    {
        return Err(refused(
            name,
            format!("spec.{field}"),
            "only the labels, annotations, taints and spec.unschedulable of a node can be changed",
        ));
    }
    let (state, cordoned) = (txn.state(), document["spec"]["unschedulable"].as_bool().unwrap_or_default());
    let taints = read_taints(&document["spec"]["taints"]).map_err(|why| refused(name, "spec.taints".to_owned(), why))?;
    if let Some(server) = state.servers.get(name) {
        let fresh = if server.is_schedulable() == cordoned { server.with_cordon(cordoned) } else { ServerSpec::clone(server) };
        if taints != server.taints {
            stage_tolerations(txn).map_err(failure)?;
        }
        let fresh = ServerSpec { taints, ..fresh };
        if fresh != **server {
            txn.put(&fresh).map_err(failure)?;
        }
    }
    let changes = metadata_changes(&current, &document);
    stage_patch(txn, &reference(Kind::Node, name), &changes).map_err(failure)?;
    let document = shown(txn, Kind::Node, name)?;
    let effective = metadata_changes(&current, &document).labels;
    if let Some(key) = changes.labels.keys().find(|key| !effective.contains_key(*key)) {
        return Err(refused(name, "metadata.labels".to_owned(), &format!("{key} is derived from the server")));
    }
    Ok(Outcome { document, warnings, created: false })
}

fn read_taints(given: &Value) -> std::result::Result<Vec<Taint>, &'static str> {
    let all: Option<Vec<Taint>> = api::json::from_value(given.clone())
        .map_err(|_| "a taint needs a key, and the effect NoSchedule, PreferNoSchedule or NoExecute")?;
    let all = all.unwrap_or_default();
    if all.len() > TAINTS_MAX
        || all.iter().any(|taint| taint.key.is_empty() || taint.key.len() + taint.value.len() > TAINT_BYTES_MAX)
    {
        return Err("a node has at most 64 taints, each with a key and at most 400 bytes");
    }
    Ok(all)
}

/// Gives their tolerations to the jobs that an earlier release has compiled, which ignore all taints without them.
fn stage_tolerations(txn: &mut Transaction) -> api::Result<()> {
    let state = txn.state();
    for job in state.jobs.values().filter(|job| job.placement.tolerations.is_none()) {
        let id =
            owner_of(&state, &ObjectRef::new(ObjectKind::Job, &job.name)).and_then(|owner| ManifestId::of_record(&state, &owner));
        let Some((id, manifest)) = id.as_ref().and_then(|id| Some((id, id.manifest(&state)?))) else { continue };
        let mut fresh = JobSpec::clone(job);
        fresh.placement.tolerations = Some(kubemap::compile::tolerations(id.pod(&manifest.document)));
        txn.put(&fresh)?;
    }
    Ok(())
}

fn refused(name: &str, field: String, why: &str) -> Failure {
    Failure::invalid(Kind::Node, name, vec![Cause { reason: "FieldValueForbidden", field, message: format!("Forbidden: {why}") }])
}
