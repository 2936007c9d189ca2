//! The authoritative state of service discovery. Each project has a [`Partition`] with its own state, loop and feed.
//!
//! Entries derived from the cluster's containers arrive through [`Partition::update_derived`] and are never stored. Discovery
//! endpoints replicate a partition through its [`Feed`], which delivers every change once and in order.

mod command_batch;
mod feed;
mod limits;
mod partition;
pub mod publish;
pub mod service_catalogue;
#[cfg(test)]
mod tests;

pub use feed::Feed;
pub use partition::Partition;

use api::{
    Error, Name, Result,
    cluster::store_key,
    project::{ProjectId, ProjectScope},
    resource::{Kind, Spec},
};
use base::{
    supervise::{Scope, Signal},
    sync::IgnorePoison as _,
};
use cluster::{Cluster, codec::decode};
use discovery::{Change, State};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, OnceLock},
};
use tokio::sync::watch;

/// The partitions of all projects that use service discovery. Cheap to clone.
#[derive(Clone)]
pub struct Discovery {
    partitions: Arc<Mutex<BTreeMap<ProjectId, Partition>>>,
    started: Arc<OnceLock<(Cluster, Scope)>>,
    changed: Signal,
}

impl Default for Discovery {
    fn default() -> Self {
        let changed = Signal::new();
        let partitions = BTreeMap::from([(ProjectId::DEFAULT, Partition::new(ProjectId::DEFAULT, changed.clone()))]);
        Self { partitions: Arc::new(Mutex::new(partitions)), started: Arc::default(), changed }
    }
}

impl Discovery {
    /// Loads the stored entries and starts their partitions. Until then, requests wait in the default project and fail in others.
    pub async fn start(&self, cluster: &Cluster, scope: &Scope) -> Result<()> {
        let mut stored: BTreeMap<ProjectId, Vec<Change>> = [(ProjectId::DEFAULT, Vec::new())].into();
        for prefix in [store_key::DISCOVERY, store_key::PROJECT_DISCOVERY] {
            for entry in cluster.read(prefix).await? {
                let project = entry.key.strip_prefix(store_key::PROJECT_DISCOVERY).map_or(ProjectId::DEFAULT, ProjectId::of);
                stored.entry(project).or_default().push(decode::<Change>(&entry.key, &entry.value)?);
            }
        }
        let mut partitions = self.lock();
        for (project, changes) in stored {
            let partition = partitions.entry(project).or_insert_with(|| Partition::new(project, self.changed.clone()));
            scope.critical_job("service discovery", partition.open(cluster, &changes));
        }
        self.started.get_or_init(|| (cluster.clone(), scope.clone()));
        Ok(())
    }

    /// Returns a project's partition, which is created on first use.
    pub fn of(&self, project: ProjectId) -> Result<Partition> {
        let mut partitions = self.lock();
        if let Some(partition) = partitions.get(&project) {
            return Ok(partition.clone());
        }
        let (cluster, scope) = self.started()?;
        admit::project::check_open(&cluster.state(), project)?;
        let partition = Partition::new(project, self.changed.clone());
        scope.critical_job("service discovery", partition.open(cluster, &[]));
        partitions.insert(project, partition.clone());
        Ok(partition)
    }

    /// Like [`Self::of`], for the agent of a server, which must have one of the project's endpoints.
    pub fn for_server(&self, server: &Name, project: ProjectId) -> Result<Partition> {
        let state = self.started()?.0.state();
        let mut endpoints = state.records.in_scope(Kind::Endpoint, ProjectScope::One(project));
        if !endpoints.any(|record| matches!(&record.spec, Spec::Endpoint(own) if own.server == *server)) {
            return Err(Error::not_allowed(format!("server {server} has no endpoint of this project")));
        }
        self.of(project)
    }

    /// Returns a project's current state, in which names have no prefix.
    pub fn current(&self, project: ProjectId) -> State {
        self.lock().get(&project).map(|partition| partition.feed().current()).unwrap_or_default()
    }

    /// Returns the projects that have a partition.
    pub fn projects(&self) -> Vec<ProjectId> {
        self.lock().keys().copied().collect()
    }

    /// Returns a receiver that is notified whenever the state of any project changes.
    pub fn subscribe(&self) -> watch::Receiver<u64> {
        self.changed.listen()
    }

    /// Deletes the entries of a project. It must be marked as being deleted, so that it gets no new partition.
    pub async fn remove_project(&self, project: ProjectId) -> Result<()> {
        self.started()?;
        let found = self.lock().get(&project).cloned();
        if let Some(partition) = found {
            partition.remove().await?;
            self.lock().remove(&project);
        }
        Ok(())
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<ProjectId, Partition>> {
        self.partitions.lock().ignore_poison()
    }

    fn started(&self) -> Result<&(Cluster, Scope)> {
        self.started.get().ok_or_else(|| Error::unreachable("service discovery has not started yet"))
    }
}
