//! Ephemeral containers. Each is a hidden Pod that runs in the namespaces of the pod that clients see it in.

use api::InstanceId;
use api::spec::HostInstance;
use serde_json::{Value, json};

use crate::compile::read::items;
use crate::document::without_nulls;

/// The annotation of such a Pod, which holds a [`HostInstance`] with a local name.
const HOST: &str = "roost/runs-beside";
/// The fields of a pod's spec that also apply to its ephemeral containers.
const INHERITED: [&str; 9] = [
    "nodeName",
    "dnsPolicy",
    "dnsConfig",
    "hostAliases",
    "securityContext",
    "imagePullSecrets",
    "serviceAccountName",
    "automountServiceAccountToken",
    "enableServiceLinks",
];

/// Returns the name of the Pod for an ephemeral container of an instance.
pub fn pod_name(instance: InstanceId, container: &str) -> String {
    format!("debug-{instance}-{container}")
}

/// Returns the instance that a Pod runs beside.
pub fn host(pod: &Value) -> Option<HostInstance> {
    api::json::from_str(pod["metadata"]["annotations"][HOST].as_str()?).ok()
}

/// Returns the Pod for an ephemeral container of the pod with this spec, or the name of a volume that it cannot share.
pub fn pod(spec: &Value, mut container: Value, host: &HostInstance) -> Result<Value, String> {
    container.as_object_mut().into_iter().for_each(|fields| drop(fields.remove("targetContainerName")));
    let is_mounted = |volume: &&Value| items(&container["volumeMounts"]).any(|mount| mount["name"] == volume["name"]);
    let volumes: Vec<&Value> = items(&spec["volumes"]).filter(is_mounted).collect();
    if let Some(own) = volumes.iter().find(|volume| !volume["emptyDir"].is_null() || !volume["ephemeral"].is_null()) {
        return Err(own["name"].as_str().unwrap_or_default().to_owned());
    }
    let name = pod_name(host.instance, container["name"].as_str().unwrap_or_default());
    let mut own = json!({
        "containers": [container], "volumes": volumes, "restartPolicy": "Never", "terminationGracePeriodSeconds": 1,
        "tolerations": [{"operator": "Exists"}],
    });
    INHERITED.iter().for_each(|field| own[field] = spec[field].clone());
    let metadata = json!({"name": name, "annotations": {HOST: json!(host).to_string()}});
    Ok(without_nulls(json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": own})))
}

/// Returns the entry of `ephemeralContainers` that a Pod stands for.
pub(crate) fn container(pod: &Value) -> Value {
    let mut container = pod["spec"]["containers"][0].clone();
    if let Some(target) = host(pod).and_then(|host| host.processes_of) {
        container["targetContainerName"] = json!(target);
    }
    container
}
