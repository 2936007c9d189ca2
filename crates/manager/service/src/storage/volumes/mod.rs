//! Volumes: their records, snapshots, moves, leases and fail-over, and the shares and pools that shared volumes are in.

mod carried;
mod changes;
mod declared;
mod deletion;
pub mod failover;
mod import;
mod moving;
mod records;
pub(crate) mod share_mounts;
pub mod shared_storage;
mod show;
mod slot_growth;
mod snapshots;
mod sync;
#[cfg(test)]
mod tests;
mod tracker;

pub use carried::is_releasable;
pub(crate) use changes::stage_created;
pub use declared::stage_declared;
pub use deletion::Deletion;
pub use moving::VolumeMove;
pub use plan::storage::inventory::Cover;
pub(crate) use records::stage_state;
pub use records::volume_key;
pub use shared_storage::SharedStorage;

use crate::{
    images::Images,
    infrastructure::agents::{self, Agents},
};
use admit::Actor;
use api::{
    ClusterState, Error, Name, Result,
    cluster::event::EventReason,
    object::{ObjectKind, ObjectRef},
    path,
    problem::{Problem, ProblemCode},
    view::ChangeSummary,
    volume::agent_request::VolumeInspection,
};
use base::supervise::Scope;
use cluster::Cluster;
use serde::{Serialize, de::DeserializeOwned};
use std::{sync::Arc, time::Duration};
use tracker::VolumeTracker;

/// The actor of the work that the manager does on volumes by itself.
pub static SYSTEM: Actor = Actor::system("volumes");
/// The minimum and maximum backoff after an error in background work on a volume.
pub const RETRY: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(3));
/// The timeout for a volume request to an agent, which may have to copy a whole volume on its own disk.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(86_400);
/// The timeout for inspecting a volume on an agent.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The volumes of the cluster. Cheap to clone.
#[derive(Clone)]
pub struct Volumes {
    cluster: Cluster,
    agents: Agents,
    images: Images,
    scope: Scope,
    tracker: Arc<VolumeTracker>,
}

/// Identifies a volume in a request.
pub struct Selector {
    pub name: String,
    /// The server, if several servers have a volume or snapshot of that name.
    pub server: Option<Name>,
}

impl Volumes {
    pub fn new(cluster: &Cluster, agents: &Agents, images: &Images, scope: &Scope) -> Self {
        Self {
            cluster: cluster.clone(),
            agents: agents.clone(),
            images: images.clone(),
            scope: scope.clone(),
            tracker: Arc::default(),
        }
    }

    /// Sends the volume request `verb` to a server's agent, and returns the response.
    pub async fn call_agent<T: DeserializeOwned>(&self, server: &Name, verb: &str, order: &(impl Serialize + Sync)) -> Result<T> {
        let agent = self.agents.of(&self.cluster.state(), server)?.with_timeout(REQUEST_TIMEOUT);
        agent.post(&format!("{}:{verb}", path::VOLUMES), order).await.map_err(|error| agents::with_server_name(server, error))
    }

    /// Queries a server's agent for the data that it has of a volume.
    pub async fn inspect(&self, server: &Name, name: &str) -> Result<VolumeInspection> {
        admit::volume::check_reachable(&self.cluster.state(), name, server)?;
        let late = |_| Error::unreachable(format!("server {server} does not answer"));
        tokio::time::timeout(INSPECT_TIMEOUT, self.call_agent(server, "inspect", &name)).await.map_err(late)?
    }

    /// Runs `work` in a background task, so that it completes even if the client disconnects and nothing is left half done.
    pub fn run_detached<T, F>(&self, work: F) -> impl Future<Output = Result<T>> + use<T, F>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let (work, (done, outcome)) = (Box::pin(work), tokio::sync::oneshot::channel());
        self.scope.job(async move { drop(done.send(work.await)) });
        async { outcome.await.map_err(|_| Error::unreachable("the manager is stopping"))? }
    }

    /// Records an event about a volume that belongs to no transaction.
    pub fn record_event(&self, actor: &Actor, name: &str, reason: EventReason, message: impl Into<String>) {
        self.cluster.record(actor, volume_ref(name), reason, message);
    }

    /// Shows the error of a background task with its volume. Only the first error of a series becomes an event.
    pub fn set_error(&self, name: &str, task: &str, reason: EventReason, error: Error) {
        let problem = Problem { remedy: error.hint, ..Problem::new(ProblemCode::VolumeTaskFailed) }.with_detail(&error.message);
        let problem = problem.with_fact("reason", serde_json::json!(reason).as_str().unwrap_or_default());
        if self.tracker.with_entry(name, |tracked| tracked.errors.insert(task.to_owned(), problem)).is_none() {
            self.record_event(&SYSTEM, name, reason, error.message);
        }
    }

    /// Ends the series of errors of a background task.
    pub fn clear_error(&self, name: &str, task: &str) {
        self.tracker.with_entry(name, |tracked| tracked.errors.remove(task));
    }

    /// Drops the in-memory state of the volumes that have no record any more.
    pub fn forget_deleted(&self) {
        let state = self.cluster.state();
        self.tracker.lock().retain(|name, _| state.volumes.contains_key(name));
    }

    /// Returns the cluster state once the servers have reported their volumes.
    async fn state_with_reports(&self) -> ClusterState {
        self.cluster.wait_for_reports().await;
        self.cluster.state_with_liveness().await
    }
}

fn volume_ref(name: &str) -> ObjectRef {
    ObjectRef::new(ObjectKind::Volume, name)
}

/// Returns the summary of a change that has no commit of its own.
fn summary_only(line: String) -> ChangeSummary {
    ChangeSummary { summary: vec![line], ..ChangeSummary::default() }
}
