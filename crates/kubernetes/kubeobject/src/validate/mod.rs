//! The rules of Kubernetes 1.34 for valid objects and valid changes. Whether Roost can run an object is decided elsewhere.

mod access;
mod container;
mod coordination;
mod custom;
mod data;
mod field;
mod metadata;
mod network;
mod pod;
mod syntax;
#[cfg(test)]
mod tests;
mod update;
mod webhook;
mod workload;

use std::cell::RefCell;

use serde_json::Value;

use self::field::Field;
use crate::failure::{Failure, Result};
use crate::resource::{Kind, Resource};

/// Checks a normalised object of a built-in kind that has its defaults. `old` is the object that it replaces.
pub fn check(kind: Kind, new: &Value, old: Option<&Value>) -> Result<()> {
    Request { resource: kind.preferred(), version: &Value::Null, is_status: false }.check(new, old).map(drop)
}

/// The properties of a write that select its rules.
pub(crate) struct Request<'a> {
    pub resource: &'a Resource,
    /// The entry in the `spec.versions` of a custom kind's definition.
    pub version: &'a Value,
    pub is_status: bool,
}

impl Request<'_> {
    /// Checks an object, and returns the warnings about it.
    pub fn check(&self, new: &Value, old: Option<&Value>) -> Result<Vec<String>> {
        let (kind, causes, mut warnings) = (self.resource.kind, RefCell::default(), Vec::new());
        let (object, before) = (Field::root(new, &causes), old.unwrap_or(&Value::Null));
        if !self.is_status {
            metadata::check(kind, &object.at("metadata"), &before["metadata"]);
            content(kind, &object);
        }
        if old.is_some() {
            update::check(kind, &object, &Field::root(before, &causes));
        }
        match kind {
            Kind::Custom(_) => custom::values::check(self.version, &object, old, self.is_status),
            Kind::CustomResourceDefinition => warnings = custom::definition::check(&object, before),
            Kind::Event => coordination::event(&object, old.is_none() && !self.resource.is_preferred()),
            _ => {}
        }
        let found = causes.take();
        if found.is_empty() {
            Ok(warnings)
        } else {
            Err(Failure::invalid(kind, new["metadata"]["name"].as_str().unwrap_or_default(), found))
        }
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
        Kind::Lease => coordination::lease(spec),
        Kind::ConfigMap => data::config_map(object),
        Kind::Secret => data::secret(object),
        Kind::PersistentVolumeClaim => data::claim(spec),
        Kind::PersistentVolume => data::volume(spec),
        Kind::StorageClass => data::storage_class(object),
        Kind::Role | Kind::ClusterRole => access::role(kind, object),
        Kind::MutatingWebhookConfiguration | Kind::ValidatingWebhookConfiguration => webhook::check(object),
        Kind::RoleBinding | Kind::ClusterRoleBinding => access::binding(kind, object),
        _ => {}
    }
}
