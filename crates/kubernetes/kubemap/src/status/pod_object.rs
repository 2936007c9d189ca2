//! Renders a pod with the metadata that its controller would give it.

use std::collections::BTreeMap;

use api::resource::vservice::{INSTANCE_LABEL, JOB_LABEL};
use api::spec::InstanceLabels;
use api::{InstanceId, Timestamp, collections::Order as _};
use kubeobject::Kind;
use serde_json::Value;

use super::native::{self, JOB_NAME_LABEL};
use super::pod_status::Observed;
use super::pods::Pod;
use super::revisions::REVISION_LABEL;
use super::storage;
use crate::document::{Identity, Item, entries, fingerprint, set, text, time, without_nulls};
use crate::{ephemeral, names::HASH_LABEL};

/// Returns the pods that clients see. One that runs beside another appears as an ephemeral container of that one.
pub(super) fn items(pods: Vec<Pod<'_>>) -> Vec<Item<'_>> {
    let (mut guests, mut visible) = (BTreeMap::<InstanceId, Vec<Item<'_>>>::new(), Vec::new());
    for pod in pods {
        match pod.workload.stored.filter(|one| one.kind == Kind::Pod).and_then(|one| ephemeral::host(&one.manifest.document)) {
            Some(host) => guests.entry(host.instance).or_default().push(item(pod)),
            None => visible.push(pod),
        }
    }
    let mut own_guests = |pod: &Pod<'_>| guests.remove(&pod.placement?.id);
    let all = visible.into_iter().map(|pod| match own_guests(&pod) {
        Some(guests) => with_guests(item(pod), guests),
        None => item(pod),
    });
    all.collect()
}

fn with_guests<'a>(host: Item<'a>, guests: Vec<Item<'a>>) -> Item<'a> {
    let fingerprint = fingerprint(&(host.fingerprint, Vec::from_iter(guests.iter().map(|guest| guest.fingerprint))));
    let render = move || {
        let (mut document, mut guests) = ((host.render)(), Vec::from_iter(guests.iter().map(|guest| (guest.render)())));
        guests.order_by_key(|guest| text(&guest["metadata"]["creationTimestamp"]).to_owned());
        set(&mut document, &["spec", "ephemeralContainers"], Vec::from_iter(guests.iter().map(ephemeral::container)));
        let statuses = guests.iter().flat_map(|guest| entries(&guest["status"]["containerStatuses"])).cloned();
        set(&mut document, &["status", "ephemeralContainerStatuses"], Vec::from_iter(statuses));
        document
    };
    Item { name: host.name, fingerprint, render: Box::new(render) }
}

fn changes<'a>(pod: &Pod<'a>) -> Option<&'a InstanceLabels> {
    pod.workload.job?.labels_of(pod.placement?.id)
}

pub(super) fn item(pod: Pod<'_>) -> Item<'_> {
    let (workload, observed) = (&pod.workload, Observed::of(&pod));
    let version = match workload.stored {
        Some(stored) if stored.kind == Kind::Pod => stored.version(),
        Some(_) => u64::from(workload.declared_template(&pod.hash).is_some()),
        None => workload.generation(),
    };
    let changed = changes(&pod).map(|own| (&own.labels, &own.annotations));
    let server = pod.placement.map(|placement| &placement.server);
    let fingerprint =
        fingerprint(&(pod.uid(), &workload.identity, &pod.hash, version, server, deletion(&pod), &observed, changed));
    Item { name: pod.name.clone(), fingerprint, render: Box::new(move || render(&pod, &observed)) }
}

/// Returns the labels by which selectors find a pod, without rendering it.
pub(super) fn labels(pod: &Pod<'_>) -> BTreeMap<String, String> {
    let mut labels = pod.template().map(|template| template.labels.clone()).unwrap_or_default();
    labels.extend(pod.workload.job.map(|job| (JOB_LABEL.to_owned(), job.name.local().to_owned())));
    labels.extend((pod.workload.kind == Kind::StatefulSet).then(|| (INSTANCE_LABEL.to_owned(), pod.name.clone())));
    for (key, value) in changes(pod).into_iter().flat_map(|own| &own.labels) {
        match value {
            Some(value) => labels.insert(key.clone(), value.clone()),
            None => labels.remove(key),
        };
    }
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
        for (field, changed) in
            changes(pod).into_iter().flat_map(|own| [("labels", &own.labels), ("annotations", &own.annotations)])
        {
            changed.iter().for_each(|(key, value)| set(&mut document, &["metadata", field, key], value.clone()));
            document["metadata"] = without_nulls(document["metadata"].take());
        }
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
