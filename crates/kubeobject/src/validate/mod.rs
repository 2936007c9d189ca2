//! The rules of Kubernetes 1.34 for valid objects and valid changes. Whether Roost can run an object is decided elsewhere.

mod access;
mod container;
mod data;
mod field;
mod metadata;
mod network;
mod pod;
mod syntax;
#[cfg(test)]
mod tests;
mod update;
mod workload;

use std::cell::RefCell;

use serde_json::Value;

use self::field::Field;
use crate::failure::{Failure, Result};
use crate::resource::Kind;

/// Checks a normalised object that has its defaults. `old` is the object that it replaces.
pub fn check(kind: Kind, new: &Value, old: Option<&Value>) -> Result<()> {
    let causes = RefCell::default();
    let object = Field::root(new, &causes);
    metadata::check(kind, &object.at("metadata"));
    content(kind, &object);
    if let Some(old) = old {
        update::check(kind, &object, &Field::root(old, &causes));
    }
    let found = causes.take();
    if found.is_empty() {
        Ok(())
    } else {
        Err(Failure::invalid(kind, new["metadata"]["name"].as_str().unwrap_or_default(), found))
    }
}

fn content(kind: Kind, object: &Field) {
    let spec = &object.at("spec");
    match kind {
        Kind::Pod => pod::check(spec, &[]),
        Kind::ReplicationController | Kind::ReplicaSet => workload::replicated(spec),
        Kind::Deployment => workload::deployment(spec),
        Kind::DaemonSet => workload::daemon_set(spec),
        Kind::StatefulSet => workload::stateful_set(spec),
        Kind::Job => workload::job(spec, object.at("metadata.name").text()),
        Kind::CronJob => workload::cron_job(spec),
        Kind::HorizontalPodAutoscaler => workload::autoscaler(spec),
        Kind::PodDisruptionBudget => workload::disruption_budget(spec),
        Kind::Service => network::service(spec),
        Kind::Ingress => network::ingress(spec),
        Kind::IngressClass => network::ingress_class(spec),
        Kind::NetworkPolicy => network::policy(spec),
        Kind::ConfigMap => data::config_map(object),
        Kind::Secret => data::secret(object),
        Kind::PersistentVolumeClaim => data::claim(spec),
        Kind::PersistentVolume => data::volume(spec),
        Kind::StorageClass => data::storage_class(object),
        Kind::Role | Kind::ClusterRole => access::role(kind, object),
        Kind::RoleBinding | Kind::ClusterRoleBinding => access::binding(kind, object),
        _ => {}
    }
}
