//! The values that Kubernetes 1.34 gives to the fields that a client omits.

pub(crate) mod definition;
pub(crate) mod edit;
mod pod;
mod service;
#[cfg(test)]
mod tests;
mod webhook;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use self::edit::{each, fill, fill_each, is_empty, set, take};
use crate::resource::Kind;

pub(crate) const RBAC_GROUP: &str = "rbac.authorization.k8s.io";
pub(crate) const JOB_LABEL: &str = "batch.kubernetes.io/job-name";

/// Adds the defaults to a normalised object in the preferred version. `old` is the object that it replaces.
pub fn apply(kind: Kind, object: &mut Value, old: Option<&Value>) {
    fill(object, constants(kind));
    if let Some(template) = kind.pod_template().and_then(|pointer| object.pointer_mut(pointer)) {
        each(template, "spec", pod::template);
    }
    match kind {
        Kind::Namespace => {
            let name = object["metadata"]["name"].clone();
            each(object, "metadata.labels", |labels| set(labels, "kubernetes.io/metadata.name", name.clone()));
        }
        Kind::Pod => each(object, "spec", |spec| pod::standalone(spec, old)),
        Kind::ReplicationController => {
            let labels = inherit_labels(object);
            if is_empty(&object["spec"]["selector"]) {
                fill(object, json!({"spec": {"selector": labels}}));
            }
        }
        Kind::Deployment => rolling_update(object, "strategy", json!({"maxUnavailable": "25%", "maxSurge": "25%"})),
        Kind::DaemonSet => rolling_update(object, "updateStrategy", json!({"maxUnavailable": 1, "maxSurge": 0})),
        Kind::StatefulSet => each(object, "spec", stateful_set),
        Kind::Job => job(object),
        Kind::CustomResourceDefinition => each(object, "spec", definition::apply),
        Kind::Service => each(object, "spec", |spec| service::apply(spec, old.map(|old| &old["spec"]))),
        Kind::Secret => encode_string_data(object),
        Kind::PersistentVolume => fill_each(object, "spec.hostPath", json!({"type": ""})),
        Kind::IngressClass => fill_each(object, "spec.parameters", json!({"scope": "Cluster"})),
        Kind::NetworkPolicy => each(object, "spec", network_policy),
        Kind::HorizontalPodAutoscaler => each(object, "spec", autoscaler),
        Kind::MutatingWebhookConfiguration | Kind::ValidatingWebhookConfiguration => webhook::apply(kind, object),
        Kind::RoleBinding | Kind::ClusterRoleBinding => each(object, "subjects", |subject| {
            if subject["kind"] != "ServiceAccount" {
                fill(subject, json!({"apiGroup": RBAC_GROUP}));
            }
        }),
        _ => {}
    }
}

/// Returns the defaults that depend on no other field.
fn constants(kind: Kind) -> Value {
    match kind {
        Kind::Namespace => json!({"metadata": {"labels": {}}, "spec": {"finalizers": ["kubernetes"]}}),
        Kind::Pod => json!({"spec": {"enableServiceLinks": true}}),
        Kind::ReplicationController | Kind::ReplicaSet => json!({"spec": {"replicas": 1}}),
        Kind::Deployment => json!({"spec": {
            "replicas": 1, "revisionHistoryLimit": 10, "progressDeadlineSeconds": 600, "strategy": {"type": "RollingUpdate"},
        }}),
        Kind::DaemonSet => json!({"spec": {"revisionHistoryLimit": 10, "updateStrategy": {"type": "RollingUpdate"}}}),
        Kind::StatefulSet => json!({"spec": {
            "replicas": 1, "revisionHistoryLimit": 10, "podManagementPolicy": "OrderedReady", "serviceName": "",
            "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Retain", "whenScaled": "Retain"},
        }}),
        Kind::Job => json!({"spec": {"completionMode": "NonIndexed", "suspend": false, "manualSelector": false}}),
        Kind::CronJob => json!({"spec": {
            "concurrencyPolicy": "Allow", "suspend": false, "successfulJobsHistoryLimit": 3, "failedJobsHistoryLimit": 1,
        }}),
        Kind::Service => json!({"spec": {"type": "ClusterIP", "sessionAffinity": "None"}}),
        Kind::Secret => json!({"type": "Opaque"}),
        Kind::PersistentVolumeClaim => json!({"spec": {"volumeMode": "Filesystem"}}),
        Kind::PersistentVolume => json!({"spec": {"volumeMode": "Filesystem", "persistentVolumeReclaimPolicy": "Retain"}}),
        Kind::StorageClass => json!({"reclaimPolicy": "Delete", "volumeBindingMode": "Immediate"}),
        Kind::NetworkPolicy => json!({"spec": {"podSelector": {}}}),
        Kind::RoleBinding | Kind::ClusterRoleBinding => json!({"roleRef": {"apiGroup": RBAC_GROUP}}),
        _ => json!({}),
    }
}

/// Returns the labels of a workload's pods, and gives them to the workload if it has none.
pub(crate) fn inherit_labels(object: &mut Value) -> Value {
    let labels = object["spec"]["template"]["metadata"]["labels"].clone();
    if is_empty(&object["metadata"]["labels"]) {
        fill(object, json!({"metadata": {"labels": labels}}));
    }
    labels
}

fn rolling_update(object: &mut Value, strategy: &str, limits: Value) {
    if object["spec"][strategy]["type"] == "RollingUpdate" {
        fill(object, json!({"spec": {strategy: {"rollingUpdate": limits}}}));
    }
}

fn stateful_set(spec: &mut Value) {
    if is_empty(&spec["updateStrategy"]["type"]) {
        fill(spec, json!({"updateStrategy": {"type": "RollingUpdate", "rollingUpdate": {}}}));
    }
    fill_each(spec, "updateStrategy.rollingUpdate", json!({"partition": 0}));
    each(spec, "volumeClaimTemplates", |claim| {
        fill(claim, constants(Kind::PersistentVolumeClaim));
        fill(claim, json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "status": {"phase": "Pending"}}));
    });
}

fn job(object: &mut Value) {
    let name = object["metadata"]["name"].clone();
    each(object, "spec", |spec| {
        let defaults = json!({
            "completions": spec["parallelism"].is_null().then_some(1),
            "parallelism": 1,
            "backoffLimit": if spec["backoffLimitPerIndex"].is_null() { 6 } else { i32::MAX },
            "podReplacementPolicy": if spec["podFailurePolicy"].is_null() { "TerminatingOrFailed" } else { "Failed" },
        });
        fill(spec, defaults);
        fill_each(spec, "podFailurePolicy.rules.onPodConditions", json!({"status": "True"}));
        // Kubernetes selects by the UID, which is not known here before the object is stored.
        if spec["manualSelector"] != true {
            fill(spec, json!({"selector": {"matchLabels": {JOB_LABEL: name}}}));
            fill(spec, json!({"template": {"metadata": {"labels": {JOB_LABEL: name, "job-name": name}}}}));
        }
    });
    inherit_labels(object);
}

fn encode_string_data(secret: &mut Value) {
    let Value::Object(texts) = take(secret, "stringData") else { return };
    for (key, text) in texts {
        fill(secret, json!({"data": {}}));
        each(secret, "data", |data| set(data, &key, STANDARD.encode(text.as_str().unwrap_or_default()).into()));
    }
}

fn network_policy(spec: &mut Value) {
    let types = if is_empty(&spec["egress"]) { json!(["Ingress"]) } else { json!(["Ingress", "Egress"]) };
    fill(spec, json!({"policyTypes": types}));
    for path in ["ingress.ports", "egress.ports"] {
        fill_each(spec, path, json!({"protocol": "TCP"}));
    }
}

fn autoscaler(spec: &mut Value) {
    let cpu = json!({"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 80}});
    fill(spec, json!({"minReplicas": 1, "metrics": [{"type": "Resource", "resource": cpu}]}));
    let policy = |unit: &str, value: u32| json!({"type": unit, "value": value, "periodSeconds": 15});
    let behaviour = json!({
        "scaleUp": {"selectPolicy": "Max", "stabilizationWindowSeconds": 0, "policies": [policy("Pods", 4), policy("Percent", 100)]},
        "scaleDown": {"selectPolicy": "Max", "policies": [policy("Percent", 100)]},
    });
    fill_each(spec, "behavior", behaviour);
}
