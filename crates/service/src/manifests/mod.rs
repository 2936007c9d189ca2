//! Stores Kubernetes objects as manifests, each in one transaction with the objects that Roost runs for it.
//!
//! A manifest whose objects cannot be stored yet is stored alone, with `waiting`. A [`Task`] completes it later, with the rights of
//! the caller that wrote it.

mod access;
mod claims;
mod cluster_objects;
pub(crate) mod declared;
mod delete;
mod endpoints;
mod ephemeral;
mod errors;
mod ingress;
mod isolation;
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
mod write;

pub use access::{needs_redaction, redact};
pub use errors::{api_error, failure};
pub use tasks::{Agenda, Task};

use crate::{images::Images, volumes::Volumes};
use admit::Actor;
use api::Error;
use cluster::{Cluster, Transaction};
use kubeobject::{Failure, Kind};
use serde_json::Value;
use std::sync::Arc;

/// The service for Kubernetes objects. Cheap to clone.
#[derive(Clone)]
pub struct Manifests {
    pub(crate) cluster: Cluster,
    pub(crate) images: Images,
    pub(crate) volumes: Volumes,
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
    /// The `resourceVersion` since which the workload must not have changed.
    pub version: Option<String>,
}

impl Manifests {
    pub(crate) fn new(cluster: &Cluster, images: &Images, volumes: &Volumes) -> Self {
        Self { cluster: cluster.clone(), images: images.clone(), volumes: volumes.clone(), allocating: Arc::default() }
    }

    /// Runs a transaction whose errors are those of Kubernetes. Also returns the revision of its commit, or 0 without one.
    async fn transact<T: Send>(
        &self,
        actor: &Actor,
        dry_run: bool,
        mut stage: impl FnMut(&mut Transaction) -> Result<T, Failure> + Send,
    ) -> Result<(T, u64), Failure> {
        let mut refusal: Option<Failure> = None;
        let attempt = self.cluster.transact_with(actor, dry_run, |txn| {
            stage(txn).map_err(|refused| Error::usage(refusal.insert(refused).message.clone()))
        });
        let outcome = attempt.await;
        outcome.map(|(value, summary)| (value, summary.revision)).map_err(|error| refusal.unwrap_or_else(|| failure(error)))
    }
}

/// Whether the sites of Ingresses depend on the objects of this kind.
const fn affects_ingresses(kind: Kind) -> bool {
    matches!(kind, Kind::Ingress | Kind::Service | Kind::Secret)
}
