//! The tables that `kubectl get` prints.

mod cells;
pub(crate) mod format;
mod pod;
#[cfg(test)]
mod tests;

use serde_json::{Value, json};

use crate::resource::Kind;

/// The mark of a column that only `--output wide` shows.
const WIDE: char = '+';

const fn headings(kind: Kind) -> &'static str {
    match kind {
        Kind::Namespace => "Name,Status,Age",
        Kind::Node => "Name,Status,Roles,Age,Version,+Internal-IP,+External-IP,+OS-Image,+Kernel-Version,+Container-Runtime",
        Kind::Pod => "Name,Ready,Status,Restarts,Age,+IP,+Node,+Nominated Node,+Readiness Gates",
        Kind::ReplicationController | Kind::ReplicaSet => "Name,Desired,Current,Ready,Age,+Containers,+Images,+Selector",
        Kind::Service => "Name,Type,Cluster-IP,External-IP,Port(s),Age,+Selector",
        Kind::Endpoints => "Name,Endpoints,Age",
        Kind::ConfigMap => "Name,Data,Age",
        Kind::Secret => "Name,Type,Data,Age",
        Kind::PersistentVolumeClaim => {
            "Name,Status,Volume,Capacity,Access Modes,StorageClass,VolumeAttributesClass,Age,+VolumeMode"
        }
        Kind::PersistentVolume => {
            "Name,Capacity,Access Modes,Reclaim Policy,Status,Claim,StorageClass,VolumeAttributesClass,Reason,Age,+VolumeMode"
        }
        Kind::ServiceAccount => "Name,Secrets,Age",
        Kind::Event => "Last Seen,Type,Reason,Object,+Subobject,+Source,Message,+First Seen,+Count,+Name",
        Kind::ResourceQuota => "Name,Request,Limit,Age",
        Kind::DaemonSet => "Name,Desired,Current,Ready,Up-to-date,Available,Node Selector,Age,+Containers,+Images,+Selector",
        Kind::Deployment => "Name,Ready,Up-to-date,Available,Age,+Containers,+Images,+Selector",
        Kind::StatefulSet => "Name,Ready,Age,+Containers,+Images",
        Kind::ControllerRevision => "Name,Controller,Revision,Age",
        Kind::HorizontalPodAutoscaler => "Name,Reference,Targets,MinPods,MaxPods,Replicas,Age",
        Kind::CronJob => "Name,Schedule,Timezone,Suspend,Active,Last Schedule,Age,+Containers,+Images,+Selector",
        Kind::Job => "Name,Status,Completions,Duration,Age,+Containers,+Images,+Selector",
        Kind::Ingress => "Name,Class,Hosts,Address,Ports,Age",
        Kind::IngressClass => "Name,Controller,Parameters,Age",
        Kind::NetworkPolicy => "Name,Pod-Selector,Age",
        Kind::EndpointSlice => "Name,AddressType,Ports,Endpoints,Age",
        Kind::PodDisruptionBudget => "Name,Min Available,Max Unavailable,Allowed Disruptions,Age",
        Kind::RoleBinding | Kind::ClusterRoleBinding => "Name,Role,Age,+Users,+Groups,+ServiceAccounts",
        Kind::StorageClass => "Name,Provisioner,ReclaimPolicy,VolumeBindingMode,AllowVolumeExpansion,Age",
        Kind::PodMetrics | Kind::NodeMetrics => "Name,cpu,memory,Window",
        Kind::Lease => "Name,Holder,Age",
        Kind::MutatingWebhookConfiguration | Kind::ValidatingWebhookConfiguration => "Name,Webhooks,Age",
        _ => "Name,Created At",
    }
}

/// Returns the `columnDefinitions` of a kind's table.
pub fn columns(kind: Kind) -> Value {
    let column = |heading: &str| {
        let name = heading.trim_start_matches(WIDE);
        let data_type = if cells::integer(kind, name, &Value::Null).is_some() { "integer" } else { "string" };
        let format = if name == "Name" { "name" } else { "" };
        json!({"name": name, "type": data_type, "format": format, "description": "", "priority": u8::from(name != heading)})
    };
    headings(kind).split(',').map(column).collect()
}

/// Returns an object's cell for each column. The object is in its preferred version, and a Secret needs the keys of its data.
pub fn cells(kind: Kind, object: &Value, now_seconds: i64) -> Vec<Value> {
    let cell = |column: &str| match cells::integer(kind, column, object) {
        Some(number) => Value::from(number),
        None => Value::from(cells::string(kind, column, object, now_seconds)),
    };
    headings(kind).split(',').map(|heading| cell(heading.trim_start_matches(WIDE))).collect()
}
