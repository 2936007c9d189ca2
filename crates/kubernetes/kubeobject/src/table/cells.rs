//! The value of each column. Each function returns `None` for the columns of the others.

use serde_json::Value;

use super::format::{
    NONE, UNKNOWN, UNSET, entries, holds, is_deleted, items, joined, labels, number, or, seconds, selector, shortened, shown,
    since, text,
};
use super::pod;
use crate::{quantity, resource::Kind};

pub fn integer(kind: Kind, column: &str, object: &Value) -> Option<i64> {
    let (spec, status) = (&object["spec"], &object["status"]);
    Some(number(match (kind, column) {
        (Kind::DaemonSet, "Desired") => &status["desiredNumberScheduled"],
        (Kind::DaemonSet, "Current") => &status["currentNumberScheduled"],
        (Kind::DaemonSet, "Ready") => &status["numberReady"],
        (Kind::DaemonSet, "Up-to-date") => &status["updatedNumberScheduled"],
        (Kind::DaemonSet, "Available") => &status["numberAvailable"],
        (Kind::ReplicaSet | Kind::ReplicationController, "Ready") => &status["readyReplicas"],
        (_, "Desired") => &spec["replicas"],
        (_, "Current") => &status["replicas"],
        (_, "Up-to-date") => &status["updatedReplicas"],
        (_, "Available") => &status["availableReplicas"],
        (_, "MaxPods") => &spec["maxReplicas"],
        (_, "Replicas") => &status["currentReplicas"],
        (_, "Allowed Disruptions") => &status["disruptionsAllowed"],
        (_, "Revision") => &object["revision"],
        (_, "Count") => return Some(number(object["series"].get("count").unwrap_or(&object["count"])).max(1)),
        (_, "Webhooks") => return items(&object["webhooks"]).count().try_into().ok(),
        (_, "Data") => return entries(&object["data"]).chain(entries(&object["binaryData"])).count().try_into().ok(),
        (_, "Secrets") => return items(&object["secrets"]).count().try_into().ok(),
        (_, "Active") => return items(&status["active"]).count().try_into().ok(),
        _ => return None,
    }))
}

pub fn string(kind: Kind, column: &str, object: &Value, now: i64) -> Option<String> {
    let metadata = &object["metadata"];
    match (kind, column) {
        (Kind::StorageClass, "Name") if metadata["annotations"]["storageclass.kubernetes.io/is-default-class"] == "true" => {
            Some(text(&metadata["name"]) + " (default)")
        }
        (_, "Name") => Some(text(&metadata["name"])),
        (_, "Age") => Some(or(since(&metadata["creationTimestamp"], now), UNKNOWN)),
        (_, "Created At") => Some(text(&metadata["creationTimestamp"])),
        (Kind::Pod, _) => pod::cell(column, object, now),
        (Kind::Node, _) => node(column, object),
        (Kind::Event, _) => event(column, object, now),
        (Kind::PersistentVolume | Kind::PersistentVolumeClaim | Kind::StorageClass, _) => storage(kind, column, object),
        _ if kind.pod_template().is_some() => workload(kind, column, object, now),
        _ => network(kind, column, object).or_else(|| other(column, object)),
    }
}

fn workload(kind: Kind, column: &str, object: &Value, now: i64) -> Option<String> {
    let (spec, status) = (&object["spec"], &object["status"]);
    let pod = &object.pointer(kind.pod_template()?).unwrap_or(&Value::Null)["spec"];
    Some(match column {
        "Containers" => joined(items(&pod["containers"]).map(|own| text(&own["name"]))),
        "Images" => joined(items(&pod["containers"]).map(|own| text(&own["image"]))),
        "Selector" if kind == Kind::ReplicationController => labels(&spec["selector"]),
        "Selector" => selector(&spec["selector"]),
        "Node Selector" => labels(&pod["nodeSelector"]),
        "Ready" => format!("{}/{}", number(&status["readyReplicas"]), number(&spec["replicas"])),
        "Schedule" => text(&spec["schedule"]),
        "Timezone" => shown(&spec["timeZone"], NONE),
        "Suspend" => String::from(if spec["suspend"] == true { "True" } else { "False" }),
        "Last Schedule" => or(since(&status["lastScheduleTime"], now), NONE),
        "Status" => {
            let condition = ["Complete", "Failed", "Suspended"].into_iter().find(|condition| holds(object, condition));
            condition.unwrap_or(if is_deleted(object) { "Terminating" } else { "Running" }).to_owned()
        }
        "Completions" if spec["completions"].is_null() && number(&spec["parallelism"]) > 1 => {
            format!("{}/1 of {}", number(&status["succeeded"]), spec["parallelism"])
        }
        "Completions" => format!("{}/{}", number(&status["succeeded"]), shown(&spec["completions"], "1")),
        "Duration" => since(&status["startTime"], seconds(&status["completionTime"]).unwrap_or(now)),
        _ => return None,
    })
}

fn node(column: &str, object: &Value) -> Option<String> {
    let info = |field: &str| shown(&object["status"]["nodeInfo"][field], UNKNOWN);
    Some(match column {
        "Status" => {
            let cordon = if object["spec"]["unschedulable"] == true { ",SchedulingDisabled" } else { "" };
            format!("{}{cordon}", if holds(object, "Ready") { "Ready" } else { "NotReady" })
        }
        "Roles" => {
            let roles =
                entries(&object["metadata"]["labels"]).filter_map(|(key, _)| key.strip_prefix("node-role.kubernetes.io/"));
            or(joined(roles.map(str::to_owned)), NONE)
        }
        "Internal-IP" | "External-IP" => {
            let found = items(&object["status"]["addresses"]).find(|own| own["type"] == column.replace('-', ""));
            found.map_or_else(|| NONE.to_owned(), |own| text(&own["address"]))
        }
        "Version" => info("kubeletVersion"),
        "OS-Image" => info("osImage"),
        "Kernel-Version" => info("kernelVersion"),
        "Container-Runtime" => info("containerRuntimeVersion"),
        _ => return None,
    })
}

fn reference(target: &Value) -> String {
    format!("{}/{}", text(&target["kind"]), text(&target["name"]))
}

fn event(column: &str, object: &Value, now: i64) -> Option<String> {
    let times =
        [&object["series"]["lastObservedTime"], &object["lastTimestamp"], &object["firstTimestamp"], &object["eventTime"]];
    let age = |times: &[&Value]| {
        or(times.iter().find(|time| !time.is_null()).map(|time| since(time, now)).unwrap_or_default(), UNKNOWN)
    };
    Some(match column {
        "Last Seen" => age(&times),
        "First Seen" => age(&times[2..]),
        "Type" | "Reason" | "Message" => text(&object[column.to_lowercase()]),
        "Object" => reference(&object["involvedObject"]).to_lowercase(),
        "Subobject" => text(&object["involvedObject"]["fieldPath"]),
        "Source" => shown(&object["source"]["component"], &text(&object["reportingComponent"])),
        _ => return None,
    })
}

fn storage(kind: Kind, column: &str, object: &Value) -> Option<String> {
    let (spec, status) = (&object["spec"], &object["status"]);
    let actual = if kind == Kind::PersistentVolume { spec } else { status };
    let modes = [("ReadWriteOnce", "RWO"), ("ReadOnlyMany", "ROX"), ("ReadWriteMany", "RWX"), ("ReadWriteOncePod", "RWOP")];
    let has_mode = |mode: &str| items(&actual["accessModes"]).any(|own| own.as_str() == Some(mode));
    Some(match column {
        "Status" if is_deleted(object) => "Terminating".to_owned(),
        "Status" => text(&status["phase"]),
        "Volume" => text(&spec["volumeName"]),
        "Capacity" => text(&actual["capacity"]["storage"]),
        "Access Modes" => joined(modes.into_iter().filter(|(mode, _)| has_mode(mode)).map(|(_, short)| short.to_owned())),
        "StorageClass" => text(&spec["storageClassName"]),
        "VolumeAttributesClass" => shown(&spec["volumeAttributesClassName"], UNSET),
        "VolumeMode" => shown(&spec["volumeMode"], UNSET),
        "Reclaim Policy" => text(&spec["persistentVolumeReclaimPolicy"]),
        "Claim" => spec.get("claimRef").map(namespaced).unwrap_or_default(),
        "Reason" => text(&status["reason"]),
        "Provisioner" => text(&object["provisioner"]),
        "ReclaimPolicy" => shown(&object["reclaimPolicy"], "Delete"),
        "VolumeBindingMode" => shown(&object["volumeBindingMode"], "Immediate"),
        "AllowVolumeExpansion" => shown(&object["allowVolumeExpansion"], "false"),
        _ => return None,
    })
}

fn namespaced(target: &Value) -> String {
    format!("{}/{}", text(&target["namespace"]), text(&target["name"]))
}

fn network(kind: Kind, column: &str, object: &Value) -> Option<String> {
    let spec = &object["spec"];
    let balancers = items(&object["status"]["loadBalancer"]["ingress"]).map(|own| shown(&own["ip"], &text(&own["hostname"])));
    Some(match (kind, column) {
        (Kind::Service, "Type") => text(&spec["type"]),
        (_, "Cluster-IP") => shown(&spec["clusterIP"], NONE),
        (_, "External-IP") if spec["type"] == "ExternalName" => text(&spec["externalName"]),
        (_, "External-IP") => {
            let absent = if spec["type"] == "LoadBalancer" { "<pending>" } else { NONE };
            or(joined(balancers.chain(items(&spec["externalIPs"]).map(text))), absent)
        }
        (_, "Port(s)") => or(joined(items(&spec["ports"]).map(service_port)), NONE),
        (_, "Selector") => labels(&spec["selector"]),
        (Kind::Endpoints, _) if object["subsets"][0].is_null() => NONE.to_owned(),
        (Kind::Endpoints, _) => shortened(items(&object["subsets"]).flat_map(endpoints), ",", 3),
        (_, "AddressType") => text(&object["addressType"]),
        (Kind::EndpointSlice, "Ports") => or(shortened(items(&object["ports"]).map(|own| text(&own["port"])), ",", 3), UNSET),
        (_, "Endpoints") => {
            or(shortened(items(&object["endpoints"]).flat_map(|own| items(&own["addresses"])).map(text), ",", 3), UNSET)
        }
        (_, "Class") => shown(&spec["ingressClassName"], NONE),
        (_, "Hosts") => or(shortened(items(&spec["rules"]).map(|rule| text(&rule["host"])), ",", 3), "*"),
        (_, "Address") => joined(balancers),
        (_, "Ports") => String::from(if spec["tls"][0].is_null() { "80" } else { "80, 443" }),
        (Kind::IngressClass, "Controller") => text(&spec["controller"]),
        (_, "Parameters") => spec.get("parameters").map_or_else(|| NONE.to_owned(), reference),
        (_, "Pod-Selector") => selector(&spec["podSelector"]),
        _ => return None,
    })
}

fn service_port(port: &Value) -> String {
    let node_port = if number(&port["nodePort"]) > 0 { format!(":{}", port["nodePort"]) } else { String::new() };
    format!("{}{node_port}/{}", port["port"], text(&port["protocol"]))
}

fn endpoints(subset: &Value) -> Vec<String> {
    let addresses = || items(&subset["addresses"]).map(|own| text(&own["ip"]));
    if subset["ports"][0].is_null() {
        return addresses().collect();
    }
    items(&subset["ports"]).flat_map(|port| addresses().map(move |address| format!("{address}:{}", port["port"]))).collect()
}

fn other(column: &str, object: &Value) -> Option<String> {
    let (spec, status) = (&object["spec"], &object["status"]);
    let subjects = |kind: &str, show: fn(&Value) -> String| {
        items(&object["subjects"]).filter(|own| own["kind"] == kind).map(show).collect::<Vec<_>>().join(", ")
    };
    let usage =
        || items(&object["containers"]).chain([object]).filter_map(|own| quantity::millis(&own["usage"][column])).sum::<i128>();
    Some(match column {
        "Status" => text(&status["phase"]),
        "Type" => text(&object["type"]),
        "Request" | "Limit" => {
            let own = entries(&status["hard"]).filter(|(key, _)| key.starts_with("limits.") == (column == "Limit"));
            own.map(|(key, hard)| format!("{key}: {}/{}", shown(&status["used"][key], "0"), text(hard)))
                .collect::<Vec<_>>()
                .join(", ")
        }
        "Controller" => {
            let owner = &object["metadata"]["ownerReferences"][0];
            let kind = Kind::of(owner).map(|kind| kind.preferred().with_group(&kind.as_str().to_lowercase()));
            kind.map_or_else(|| NONE.to_owned(), |kind| format!("{kind}/{}", text(&owner["name"])))
        }
        "Reference" => reference(&spec["scaleTargetRef"]),
        "Targets" => {
            let all = items(&spec["metrics"]).enumerate().map(|(at, metric)| target(metric, &status["currentMetrics"][at]));
            or(shortened(all, ", ", 2), NONE)
        }
        "MinPods" => shown(&spec["minReplicas"], UNSET),
        "Min Available" => shown(&spec["minAvailable"], "N/A"),
        "Max Unavailable" => shown(&spec["maxUnavailable"], "N/A"),
        "Role" => reference(&object["roleRef"]),
        "Users" => subjects("User", |own| text(&own["name"])),
        "Groups" => subjects("Group", |own| text(&own["name"])),
        "ServiceAccounts" => subjects("ServiceAccount", namespaced),
        "cpu" => format!("{}m", usage()),
        "memory" => format!("{}Ki", usage() / 1_024_000),
        "Holder" => text(&spec["holderIdentity"]),
        "Window" => text(&object["window"]),
        _ => return None,
    })
}

/// Returns an autoscaler's metric as `cpu: 12%/50%`.
fn target(metric: &Value, status: &Value) -> String {
    let Some((source, wanted)) = entries(metric).find(|(_, value)| value.is_object()) else { return UNKNOWN.to_owned() };
    let fields = [("averageValue", ""), ("averageUtilization", "%")];
    let (field, unit) = fields.into_iter().find(|(field, _)| !wanted["target"][*field].is_null()).unwrap_or(("value", ""));
    let amount = |values: &Value| values.get(field).map_or_else(|| UNKNOWN.to_owned(), |value| text(value) + unit);
    let name = wanted["name"].as_str().map(|name| format!("{name}: ")).unwrap_or_default();
    format!("{name}{}/{}", amount(&status[source]["current"]), amount(&wanted["target"]))
}
