//! The defaults of pods, containers and volumes.

use serde_json::{Value, json};

use super::edit::{each, fill, fill_each, is_empty, set, take};
use crate::quantity;

const CONTAINERS: [&str; 2] = ["initContainers", "containers"];

/// Adds the defaults that the spec of a pod and of a template share.
pub(super) fn template(spec: &mut Value) {
    let defaults = json!({
        "restartPolicy": "Always", "terminationGracePeriodSeconds": 30, "dnsPolicy": "ClusterFirst", "securityContext": {},
        "schedulerName": "default-scheduler", "serviceAccountName": spec["serviceAccount"],
    });
    fill(spec, defaults);
    let account = spec["serviceAccountName"].clone();
    set(spec, "serviceAccount", account);
    for list in CONTAINERS {
        each(spec, list, container);
    }
    each(spec, "volumes", volume);
}

/// Adds the defaults that a template does not get.
pub(super) fn standalone(spec: &mut Value, old: Option<&Value>) {
    // A client that sends back the pod that it read includes the server on which the pod was placed.
    if old.is_some_and(|old| old["spec"]["nodeName"].is_null()) {
        take(spec, "nodeName");
    }
    let copy = |object: &mut Value, from: &str, to: &str| {
        let defaults = json!({to: object[from]});
        fill(object, defaults);
    };
    for list in CONTAINERS {
        each(spec, &format!("{list}.resources"), |resources| copy(resources, "limits", "requests"));
        if spec["hostNetwork"] == true {
            each(spec, &format!("{list}.ports"), |port| copy(port, "containerPort", "hostPort"));
        }
    }
}

fn container(container: &mut Value) {
    let defaults = json!({
        "imagePullPolicy": pull_policy(container["image"].as_str().unwrap_or_default()), "resources": {},
        "terminationMessagePath": "/dev/termination-log", "terminationMessagePolicy": "File",
    });
    fill(container, defaults);
    fill_each(container, "ports", json!({"protocol": "TCP"}));
    fill_each(container, "env.valueFrom.fieldRef", json!({"apiVersion": "v1"}));
    for path in ["livenessProbe", "readinessProbe", "startupProbe"] {
        fill_each(
            container,
            path,
            json!({"timeoutSeconds": 1, "periodSeconds": 10, "successThreshold": 1, "failureThreshold": 3}),
        );
        each(container, path, handler);
    }
    each(container, "lifecycle.postStart", handler);
    each(container, "lifecycle.preStop", handler);
    each(container, "resources.limits", round_to_millis);
    each(container, "resources.requests", round_to_millis);
}

fn pull_policy(image: &str) -> &'static str {
    let name = image.split('@').next().and_then(|path| path.rsplit('/').next()).unwrap_or_default();
    let is_latest = name.split_once(':').map_or(!image.contains('@'), |(_, tag)| tag == "latest");
    if is_latest { "Always" } else { "IfNotPresent" }
}

fn handler(handler: &mut Value) {
    fill_each(handler, "httpGet", json!({"path": "/", "scheme": "HTTP"}));
    fill_each(handler, "grpc", json!({"service": ""}));
}

fn round_to_millis(amounts: &mut Value) {
    for (_, amount) in amounts.as_object_mut().into_iter().flatten() {
        if amount.as_str().is_some_and(|text| text.ends_with(['u', 'n']))
            && let Some(rounded) = quantity::millis(amount).and_then(|millis| quantity::canonical(&json!(format!("{millis}m"))))
        {
            *amount = rounded.into();
        }
    }
}

fn volume(volume: &mut Value) {
    if !is_empty(&volume["name"]) && volume.as_object().is_some_and(|fields| fields.len() == 1) {
        set(volume, "emptyDir", json!({}));
    }
    for source in ["configMap", "secret", "downwardAPI", "projected"] {
        fill_each(volume, source, json!({"defaultMode": 0o644}));
    }
    for path in ["downwardAPI.items.fieldRef", "projected.sources.downwardAPI.items.fieldRef"] {
        fill_each(volume, path, json!({"apiVersion": "v1"}));
    }
    fill_each(volume, "projected.sources.serviceAccountToken", json!({"expirationSeconds": 3600}));
    fill_each(volume, "hostPath", json!({"type": ""}));
    fill_each(volume, "ephemeral.volumeClaimTemplate.spec", json!({"volumeMode": "Filesystem"}));
}
