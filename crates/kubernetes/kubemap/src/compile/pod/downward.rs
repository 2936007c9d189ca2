//! The downward API: the values that a container reads about its own pod.

use std::collections::BTreeMap;

use api::spec::InstanceFact;
use kubeobject::{Failure, Kind};
use serde_json::Value;

use super::context::Pod;
use crate::compile::read::{given, millis, text, text_map};

pub(super) enum Downward {
    /// A value that is the same for all instances.
    Text(String),
    Fact(InstanceFact),
}

/// Resolves the `fieldRef` or `resourceFieldRef` of `source`. `container` applies if the reference names none.
pub(super) fn resolve(pod: &mut Pod<'_>, source: &Value, container: &Value, at: &str) -> Result<Option<Downward>, Failure> {
    if let Some(reference) = source.get("resourceFieldRef") {
        let named = pod.containers().into_iter().find(|one| one["name"] == reference["containerName"]);
        let amount = resource(&named.unwrap_or(container)["resources"], reference);
        if amount.is_none() {
            pod.warn(at, &format!("the container has no {}, so the value is left out", text(&reference["resource"])));
        }
        return Ok(amount.map(|amount| Downward::Text(amount.to_string())));
    }
    let Some(path) = source["fieldRef"]["fieldPath"].as_str() else { return Ok(None) };
    if let Some(fact) = fact(pod.input.kind, path) {
        return Ok(Some(Downward::Fact(fact)));
    }
    let value = constant(pod, path).ok_or_else(|| pod.refuse(at, format!("fieldPath {path:?} is not supported")))?;
    pod.count_copy(value.len())?;
    Ok(Some(Downward::Text(value)))
}

fn fact(kind: Kind, path: &str) -> Option<InstanceFact> {
    let is_job = matches!(kind, Kind::Job | Kind::CronJob);
    Some(match path {
        "metadata.name" => InstanceFact::Name,
        "metadata.uid" => InstanceFact::Uid,
        "spec.nodeName" | "spec.host" => InstanceFact::ServerName,
        "status.podIP" | "status.podIPs" => InstanceFact::Address,
        "status.hostIP" | "status.hostIPs" => InstanceFact::ServerAddress,
        "metadata.labels['statefulset.kubernetes.io/pod-name']" if kind == Kind::StatefulSet => InstanceFact::Name,
        "metadata.labels['apps.kubernetes.io/pod-index']" if kind == Kind::StatefulSet => InstanceFact::Ordinal,
        _ if is_job && path.ends_with("['batch.kubernetes.io/job-completion-index']") => InstanceFact::Ordinal,
        _ => return None,
    })
}

fn constant(pod: &Pod<'_>, path: &str) -> Option<String> {
    let annotations = &pod.metadata["annotations"];
    Some(match path {
        "metadata.namespace" => pod.input.namespace.to_owned(),
        "spec.serviceAccountName" => given(&pod.spec["serviceAccountName"]).unwrap_or_else(|| "default".to_owned()),
        "metadata.labels" => lines(&pod.labels),
        "metadata.annotations" => lines(&text_map(annotations)),
        _ => match path.strip_suffix("']")?.split_once("['")? {
            ("metadata.labels", key) => pod.labels.get(key).cloned().unwrap_or_default(),
            ("metadata.annotations", key) => text(&annotations[key]).to_owned(),
            _ => return None,
        },
    })
}

/// Formats labels or annotations. kubectl's copy of the document is left out, because its variables may contain passwords.
fn lines(entries: &BTreeMap<String, String>) -> String {
    let shown = entries.iter().filter(|(key, _)| *key != "kubectl.kubernetes.io/last-applied-configuration");
    shown.map(|(key, value)| format!("{key}={}", Value::from(value.as_str()))).collect::<Vec<_>>().join("\n")
}

/// Returns a request or limit in units of the divisor. A missing limit stands for the server's capacity, which is not known here.
fn resource(resources: &Value, reference: &Value) -> Option<u64> {
    let (list, name) = text(&reference["resource"]).split_once('.')?;
    let limit = millis(&resources["limits"][name]).filter(|limit| *limit > 0);
    let amount = if list == "limits" { limit? } else { millis(&resources["requests"][name]).or(limit).unwrap_or(0) };
    Some(amount.div_ceil(millis(&reference["divisor"]).filter(|divisor| *divisor > 0).unwrap_or(1000)))
}
