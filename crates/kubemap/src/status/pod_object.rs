//! Renders a pod with the metadata that its controller would give it.

use std::collections::BTreeMap;

use api::Timestamp;
use api::resource::vservice::{INSTANCE_LABEL, JOB_LABEL};
use kubeobject::Kind;
use serde_json::Value;

use super::document::{Identity, Item, entries, fingerprint, set, text, time};
use super::native::{self, JOB_NAME_LABEL};
use super::pod_status::Observed;
use super::pods::Pod;
use super::revisions::REVISION_LABEL;
use super::storage;
use crate::names::HASH_LABEL;

pub(super) fn item(pod: Pod<'_>) -> Item<'_> {
    let (workload, observed) = (&pod.workload, Observed::of(&pod));
    let version = match workload.stored {
        Some(stored) if stored.kind == Kind::Pod => stored.version(),
        Some(_) => u64::from(workload.declared_template(&pod.hash).is_some()),
        None => workload.generation(),
    };
    let server = pod.placement.map(|placement| &placement.server);
    let fingerprint = fingerprint(&(pod.uid(), &workload.identity, &pod.hash, version, server, deletion(&pod), &observed));
    Item { name: pod.name.clone(), fingerprint, render: Box::new(move || render(&pod, &observed)) }
}

/// Returns the labels by which selectors find a pod, without rendering it.
pub(super) fn labels(pod: &Pod<'_>) -> BTreeMap<String, String> {
    let mut labels = pod.template().map(|template| template.labels.clone()).unwrap_or_default();
    labels.extend(pod.workload.job.map(|job| (JOB_LABEL.to_owned(), job.name.local().to_owned())));
    labels.extend((pod.workload.kind == Kind::StatefulSet).then(|| (INSTANCE_LABEL.to_owned(), pod.name.clone())));
    labels
}

/// Whether a pod has the phase `Running`, or had it before its server was lost.
pub(super) fn is_running(pod: &Pod<'_>) -> bool {
    matches!(text(&render(pod, &Observed::of(pod))["status"]["phase"]), "Running" | "Unknown")
}

/// Returns the `deletionTimestamp`. The plan does not record when a stop began, so this is the workload's latest change. A bare
/// Pod outlives its instances.
fn deletion(pod: &Pod<'_>) -> Option<Timestamp> {
    let placement = pod.placement.filter(|_| pod.is_stopping() && pod.workload.kind != Kind::Pod)?;
    Some(pod.workload.changed().max(placement.placed))
}

fn render(pod: &Pod<'_>, observed: &Observed<'_>) -> Value {
    let workload = &pod.workload;
    let mut document = match workload.stored.filter(|one| one.kind == Kind::Pod) {
        Some(stored) => Value::clone(&stored.manifest.document),
        None => native::template(workload, &pod.hash, pod.template()),
    };
    let mut identity = workload.identity.clone();
    if workload.kind != Kind::Pod {
        identity = Identity { kind: Kind::Pod, name: pod.name.clone(), uid: pod.uid(), created: observed.since };
        add_controller(pod, &mut document);
    }
    if let Some(placement) = pod.placement {
        set(&mut document, &["spec", "nodeName"], placement.server.as_str());
    }
    if let Some(at) = deletion(pod) {
        let grace = document["spec"]["terminationGracePeriodSeconds"].as_u64().unwrap_or_default();
        set(&mut document, &["metadata", "deletionTimestamp"], time(at));
        set(&mut document, &["metadata", "deletionGracePeriodSeconds"], grace);
    }
    let status = observed.status(pod, &document["spec"]);
    set(&mut document, &["status"], status);
    identity.object(workload.snapshot.namespace, document)
}

fn add_controller(pod: &Pod<'_>, document: &mut Value) {
    let (workload, ordinal) = (&pod.workload, pod.slot.saturating_sub(1).to_string());
    let (own, revision) = (&workload.identity, workload.revision(&pod.hash));
    let owner = if workload.kind == Kind::Deployment { &revision } else { own };
    set(document, &["metadata", "ownerReferences"], owner.owner_references());
    set(document, &["metadata", "generateName"], format!("{}-", owner.name));
    let uid = own.uid.to_string();
    let labels = match workload.kind {
        Kind::Deployment => vec![(HASH_LABEL, &pod.hash)],
        Kind::DaemonSet => vec![(REVISION_LABEL, &pod.hash)],
        Kind::StatefulSet => {
            add_set_fields(pod, document);
            vec![(REVISION_LABEL, &revision.name), (INSTANCE_LABEL, &pod.name), ("apps.kubernetes.io/pod-index", &ordinal)]
        }
        Kind::Job => {
            let mut labels = vec![(JOB_NAME_LABEL, &own.name), ("job-name", &own.name)];
            let keys = ["batch.kubernetes.io/controller-uid", "controller-uid"].into_iter();
            labels.extend(keys.filter(|key| document["metadata"]["labels"][*key].is_null()).map(|key| (key, &uid)));
            if workload.spec()["completionMode"] == "Indexed" {
                labels.push(("batch.kubernetes.io/job-completion-index", &ordinal));
            }
            labels
        }
        _ => Vec::new(),
    };
    for (key, value) in labels {
        set(document, &["metadata", "labels", key], value.as_str());
    }
}

/// Adds the host name and the claims of a StatefulSet's pod.
fn add_set_fields(pod: &Pod<'_>, document: &mut Value) {
    let spec = pod.workload.spec();
    set(document, &["spec", "hostname"], pod.name.as_str());
    if !text(&spec["serviceName"]).is_empty() {
        set(document, &["spec", "subdomain"], spec["serviceName"].clone());
    }
    for template in entries(&spec["volumeClaimTemplates"]) {
        let (name, claim) = (&template["metadata"]["name"], storage::claim_name(&pod.workload, template, pod.slot));
        let mut volumes = entries(&document["spec"]["volumes"]).to_vec();
        volumes.retain(|volume| volume["name"] != *name);
        volumes.push(serde_json::json!({"name": name, "persistentVolumeClaim": {"claimName": claim}}));
        set(document, &["spec", "volumes"], volumes);
    }
}
