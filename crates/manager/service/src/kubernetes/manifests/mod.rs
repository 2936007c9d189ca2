//! Stores Kubernetes objects as manifests, each in one transaction with the objects that Roost runs for it.
//!
//! A manifest whose objects cannot be stored yet is stored alone, with `waiting`. A [`Task`] completes it later, with the rights of
//! the caller that wrote it.

mod access;
mod accounts;
mod claim_steps;
mod claims;
mod cluster_objects;
mod custom;
pub(crate) mod declared;
mod delete;
mod dial;
mod endpoints;
mod ephemeral;
mod grants;
mod ingress;
mod isolation;
mod lifecycle;
mod namespaces;
mod nodes;
mod objects;
mod obstacle;
mod own;
mod pod_labels;
mod pull;
mod revisions;
mod safeguards;
mod scale;
mod staging;
mod stored;
mod tasks;
#[cfg(test)]
mod tests;
mod webhooks;
mod write;

pub use super::errors::{api_error, failure};
pub(crate) use access::without_cluster_content;
pub use access::{needs_redaction, redact};
pub use dial::Backend;
pub use lifecycle::Collector;
pub use tasks::{Agenda, Task};
pub(crate) use webhooks::in_batch;
pub use webhooks::with_webhook_warnings;

use crate::{images::Images, infrastructure::agents::Agents, storage::volumes::Volumes, workloads::instances::Instances};
use admit::Actor;
use api::Error;
use base::sync::IgnorePoison as _;
use cluster::{Cluster, Transaction};
use kubeobject::{Failure, Kind};
use serde_json::Value;
use std::sync::{Arc, Mutex};

/// The service for Kubernetes objects. Cheap to clone.
#[derive(Clone)]
pub struct Manifests {
    pub(crate) cluster: Cluster,
    pub(crate) images: Images,
    pub(crate) volumes: Volumes,
    instances: Instances,
    /// Held while the space of a claim is allocated.
    allocating: Arc<tokio::sync::Mutex<()>>,
}

/// The result of a write.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The object in the preferred version, without its status. A Secret has its data.
    pub document: Value,
    pub warnings: Vec<String>,
    pub created: bool,
}

/// A request to delete one object.
#[derive(Clone, Debug)]
pub struct Deletion {
    pub kind: Kind,
    pub name: String,
    /// The `DeleteOptions`, or null.
    pub options: Value,
    /// Whether PodDisruptionBudgets must allow the deletion.
    pub is_eviction: bool,
}

/// A request to set a workload's number of pods.
#[derive(Clone, Debug)]
pub struct Scaling {
    pub kind: Kind,
    pub name: String,
    pub replicas: u32,
    /// For a custom kind, the field that holds the number, such as `.spec.size`.
    pub replicas_path: Option<String>,
    /// The `resourceVersion` since which the workload must not have changed.
    pub version: Option<String>,
}

impl Manifests {
    pub(crate) fn new(cluster: &Cluster, agents: &Agents, images: &Images, volumes: &Volumes) -> Self {
        Self {
            cluster: cluster.clone(),
            images: images.clone(),
            volumes: volumes.clone(),
            instances: Instances::new(cluster, agents),
            allocating: Arc::default(),
        }
    }

    /// Runs a transaction whose errors are those of Kubernetes. Also returns the revision of its commit, or 0 without one.
    async fn transact<T: Send>(
        &self,
        actor: &Actor,
        dry_run: bool,
        mut stage: impl FnMut(&mut Transaction) -> Result<T, Failure> + Send,
    ) -> Result<(T, u64), Failure> {
        let mut value = None;
        let revision = self.transact_erased(actor, dry_run, &mut |txn| stage(txn).map(|staged| value = Some(staged))).await?;
        Ok((value.ok_or_else(|| failure(Error::failed("the transaction was not staged")))?, revision))
    }

    /// The part of [`Self::transact`] that is not generic. It calls the webhooks of what is staged.
    async fn transact_erased(
        &self,
        actor: &Actor,
        dry_run: bool,
        stage: &mut (dyn FnMut(&mut Transaction) -> Result<(), Failure> + Send),
    ) -> Result<u64, Failure> {
        let mut refusal: Option<Failure> = None;
        let stage =
            Mutex::new(|txn: &mut Transaction| stage(txn).map_err(|why| Error::usage(refusal.insert(why).message.clone())));
        let outcome = self.with_webhooks(|| self.cluster.transact(actor, dry_run, |txn| stage.lock().ignore_poison()(txn))).await;
        // The refusal may be that of an earlier attempt.
        let explain = |error: Error| refusal.filter(|why| why.message == error.message).unwrap_or_else(|| failure(error));
        outcome.map(|summary| summary.revision).map_err(explain)
    }
}

/// Whether the sites of Ingresses depend on the objects of this kind.
const fn affects_ingresses(kind: Kind) -> bool {
    matches!(kind, Kind::Ingress | Kind::Service | Kind::Secret)
}
