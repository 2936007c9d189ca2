//! Changes the servers that Nodes show. Setting `unschedulable` cordons the server, and clearing it also ends a drain.

use super::{
    Manifests, Outcome,
    cluster_objects::{changed_keys, metadata_changes, reference, requested, shown},
    failure,
};
use crate::objects::edit::stage_patch;
use admit::{Actor, Verb};
use cluster::Transaction;
use kubeobject::{
    Failure, Kind, Reason, Result,
    failure::Cause,
    write::{Change, Write, Written},
};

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
    if let Some(field) = changed_keys(&current["spec"], &document["spec"]).find(|field| *field != "unschedulable") {
        let why = match field.as_str() {
            "taints" => "Roost has no taints; label the node, and give the pods a nodeSelector or a node affinity",
            _ => "only the labels, the annotations and spec.unschedulable of a node can be changed",
        };
        return Err(refused(name, format!("spec.{field}"), why));
    }
    let (state, cordoned) = (txn.state(), document["spec"]["unschedulable"].as_bool().unwrap_or_default());
    if let Some(server) = state.servers.get(name).filter(|server| server.is_schedulable() == cordoned) {
        txn.put(&server.with_cordon(cordoned)).map_err(failure)?;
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

fn refused(name: &str, field: String, why: &str) -> Failure {
    Failure::invalid(Kind::Node, name, vec![Cause { reason: "FieldValueForbidden", field, message: format!("Forbidden: {why}") }])
}
