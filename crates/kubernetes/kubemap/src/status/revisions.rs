//! ReplicaSets and ControllerRevisions, from which `kubectl rollout` reads a workload's earlier templates.

use api::Timestamp;
use api::spec::PodTemplate;
use kubeobject::Kind;
use serde_json::{Value, json};

use super::controllers::Counts;
use super::workload::Workload;
use super::{native, pods};
use crate::document::{Identity, Item, fingerprint, set, without_nulls};
use crate::names::HASH_LABEL;
use crate::snapshot::Snapshot;

/// The label that names the revision of a StatefulSet's or DaemonSet's pod.
pub(super) const REVISION_LABEL: &str = "controller-revision-hash";

/// The annotation with the number of a Deployment's revision.
const REVISION: &str = "deployment.kubernetes.io/revision";

struct Revision<'a> {
    number: u64,
    hash: String,
    cause: Option<&'a str>,
    created: Timestamp,
    /// The template, if the workload has no manifest.
    template: Option<&'a PodTemplate>,
}

pub(super) fn list(snapshot: Snapshot<'_>, kind: Kind) -> Vec<Item<'_>> {
    let owners: &[Kind] = if kind == Kind::ReplicaSet { &[Kind::Deployment] } else { &[Kind::StatefulSet, Kind::DaemonSet] };
    let mut items = Vec::new();
    for workload in Workload::all(snapshot).into_iter().filter(|workload| owners.contains(&workload.kind)) {
        let pods = if kind == Kind::ReplicaSet { pods::of(&workload) } else { Vec::new() };
        let is_alone = pods.iter().all(|pod| pod.is_updated() || pod.is_stopping());
        let version = workload.stored.map_or_else(|| workload.generation(), |stored| stored.version());
        for revision in revisions(&workload) {
            let counts = Counts::of(pods.iter().filter(|pod| pod.hash == revision.hash));
            let desired = if is_alone && revision.hash == workload.hash { workload.desired() } else { counts.all };
            let identity = Identity { created: revision.created, ..workload.revision(&revision.hash) };
            let fingerprint = fingerprint(&(&identity, version, revision.number, counts, desired));
            let (name, workload) = (identity.name.clone(), workload.clone());
            let render = move || {
                let mut document = document(&workload, &revision);
                if kind == Kind::ReplicaSet {
                    set(&mut document, &["spec", "replicas"], desired);
                    set(&mut document, &["status"], without_nulls(counts.replica_status(1)));
                }
                identity.object(workload.snapshot.namespace, document)
            };
            items.push(Item { name, fingerprint, render: Box::new(render) });
        }
    }
    items
}

fn revisions<'a>(workload: &Workload<'a>) -> Vec<Revision<'a>> {
    if let Some(stored) = workload.stored {
        let declared = stored.manifest.revisions.iter().rev().map(|one| Revision {
            number: one.number,
            hash: one.hash.clone(),
            cause: one.cause.as_deref(),
            created: one.created,
            template: None,
        });
        return declared.collect();
    }
    let Some(job) = workload.job else { return Vec::new() };
    let numbers = job.history.iter().map(|past| past.revision).chain([job.revision]);
    let times = std::iter::once(job.created).chain(job.history.iter().map(|past| past.until));
    let own = numbers.zip(times).map(|(number, created)| Revision {
        number: number.into(),
        hash: workload.hash_at(number),
        cause: None,
        created,
        template: workload.template_at(number),
    });
    own.collect()
}

fn document(workload: &Workload<'_>, revision: &Revision<'_>) -> Value {
    let hash = revision.hash.as_str();
    let mut template = native::template(workload, hash, revision.template);
    // `rollout undo` replaces a Deployment's annotations with those of the ReplicaSet, and Helm needs its own to remain.
    let mut metadata = json!({
        "annotations": workload.stored.map(|stored| &stored.metadata()["annotations"]),
        "labels": template["metadata"]["labels"], "ownerReferences": workload.identity.owner_references(),
    });
    set(&mut metadata, &["annotations", "kubectl.kubernetes.io/last-applied-configuration"], Value::Null);
    set(&mut metadata, &["annotations", "kubernetes.io/change-cause"], revision.cause);
    if workload.kind != Kind::Deployment {
        set(&mut metadata, &["labels", REVISION_LABEL], hash);
        set(&mut template, &["$patch"], "replace");
        let data = json!({"spec": {"template": template}});
        return json!({"metadata": without_nulls(metadata), "revision": revision.number, "data": data});
    }
    let mut selector = workload.spec().get("selector").cloned().unwrap_or_else(|| native::selector(workload));
    set(&mut selector, &["matchLabels", HASH_LABEL], hash);
    set(&mut template, &["metadata", "labels", HASH_LABEL], hash);
    set(&mut metadata, &["labels", HASH_LABEL], hash);
    set(&mut metadata, &["annotations", REVISION], revision.number.to_string());
    set(&mut metadata, &["generation"], 1);
    json!({"metadata": without_nulls(metadata), "spec": {"selector": selector, "template": template}})
}
