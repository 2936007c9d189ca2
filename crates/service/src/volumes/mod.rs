//! Code shared by the volume routes and the volume reconciler: calls to agents, commits, and the manager's in-memory state of
//! volumes.

pub mod failover;

use crate::{
    Control, agents,
    http::write::{Decision, change},
    proxy,
    state_cache::CachedState,
};
use api::{
    ClusterState, Error, Name, Result,
    cluster::{store_key, transfer::TransferProgress},
    path,
    view::ChangeSummary,
    volume::{Volume, agent_request::VolumeInspection, lease::TakeoverTimer},
};
use axum::http::Method;
use base::sync::IgnorePoison as _;
use imbl::OrdMap;
use serde::{Serialize, de::DeserializeOwned};
use std::{
    collections::BTreeMap,
    fmt::Display,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

/// The timeout for a volume operation on an agent, which may have to copy a whole volume on its own disk.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(86_400);
/// The timeout for inspecting a volume on an agent.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The in-memory state of all volumes, by name. It is lost when the manager restarts.
#[derive(Default)]
pub struct VolumeTracker(Mutex<BTreeMap<String, TrackedVolume>>);

/// The in-memory state of one volume.
#[derive(Default)]
pub struct TrackedVolume {
    /// The volume's epoch, and the time until which the server that holds the volume in that epoch may have a valid lease.
    pub lease: Option<(u64, TakeoverTimer)>,
    pub progress: Option<TransferProgress>,
    /// The current error of each failing task, keyed by task.
    pub errors: BTreeMap<String, Error>,
}

impl VolumeTracker {
    pub fn lock(&self) -> MutexGuard<'_, BTreeMap<String, TrackedVolume>> {
        self.0.lock().ignore_poison()
    }

    pub fn with_entry<T>(&self, name: &str, work: impl FnOnce(&mut TrackedVolume) -> T) -> T {
        work(self.lock().entry(name.to_owned()).or_default())
    }

    pub fn errors(&self, name: &str) -> Vec<Error> {
        self.lock().get(name).into_iter().flat_map(|notes| notes.errors.values().cloned()).collect()
    }
}

/// Sends the volume operation `verb` to a server's agent, and returns the response.
pub async fn call_agent<T: DeserializeOwned>(
    control: &Control,
    server: &Name,
    verb: &str,
    order: &(impl Serialize + Sync),
) -> Result<T> {
    let agent = proxy::agent(control, &control.cache.current().state, server)?.with_timeout(OPERATION_TIMEOUT);
    agent
        .send(Method::POST, &format!("{}:{verb}", path::VOLUMES), order)
        .await
        .map_err(|error| agents::with_server_name(server, error))
}

/// Queries a server's agent for the data that it has of a volume.
pub async fn inspect(control: &Control, server: &Name, name: &str) -> Result<VolumeInspection> {
    crate::admit::volume::check_reachable(&control.cache.current().state, name, server)?;
    let late = |_| Error::unreachable(format!("server {server} does not answer"));
    tokio::time::timeout(INSPECT_TIMEOUT, call_agent(control, server, "inspect", &name)).await.map_err(late)?
}

/// Runs `work` in a background task, so that it completes even if the client disconnects and nothing is left half done.
pub fn run_detached<T: Send + 'static>(
    control: &Control,
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> impl Future<Output = Result<T>> {
    let (work, (done, outcome)) = (Box::pin(work), tokio::sync::oneshot::channel());
    control.scope.job(async move { drop(done.send(work.await)) });
    async { outcome.await.map_err(|_| Error::unreachable("the manager is stopping"))? }
}

pub fn volume_key(name: &str) -> String {
    format!("{}{name}", store_key::VOLUMES)
}

pub fn record_event(control: &Control, name: &str, message: impl Into<String>) {
    control.events.record(api::cluster::event::ObjectKind::Volume, name, message);
}

/// Returns the store writes for the volumes, containers, plans and apps that are new or changed in `next`. They commit only if
/// this manager is still the leader.
pub fn diff_decision(control: &Control, cached: &CachedState, next: &ClusterState) -> Result<Decision> {
    let now = &cached.state;
    let mut decision = Decision { guards: vec![control.leader.guard()], ..Decision::default() }
        .and(put_changed(cached, store_key::VOLUMES, &now.volumes, &next.volumes)?)
        .and(put_changed(cached, store_key::CONTAINERS, &now.containers, &next.containers)?)
        .and(put_changed(cached, store_key::CONTAINER_PLANS, &now.container_plans, &next.container_plans)?)
        .and(put_changed(cached, store_key::JOB_PLANS, &now.job_plans, &next.job_plans)?)
        .and(put_changed(cached, store_key::APPS, &now.apps, &next.apps)?);
    decision.unchanged = decision.writes.is_empty();
    // Every commit of a placement is guarded by the instance id counter. Incrementing the counter stops the planner from placing
    // an instance on a volume's previous server.
    let has_moved =
        next.volumes.values().any(|volume| now.volumes.get(&volume.name).is_none_or(|old| old.holder != volume.holder));
    if has_moved {
        decision.put(cached, store_key::NEXT_INSTANCE.to_owned(), &(now.next_instance.max(1) + 1))
    } else {
        Ok(decision)
    }
}

fn put_changed<K: Ord + Clone + Display, T: Eq + Serialize>(
    cached: &CachedState,
    prefix: &str,
    now: &OrdMap<K, Arc<T>>,
    next: &OrdMap<K, Arc<T>>,
) -> Result<Decision> {
    let mut differing = next.iter().take_while(|_| !now.ptr_eq(next)).filter(|(name, value)| now.get(*name) != Some(*value));
    differing.try_fold(Decision::default(), |decision, (name, value)| decision.put(cached, format!("{prefix}{name}"), value))
}

/// Returns a copy of the cluster state in which this volume record is added or replaced.
pub fn state_with_volume(state: &ClusterState, volume: Volume) -> ClusterState {
    ClusterState { volumes: state.volumes.update(volume.name.clone(), Arc::new(volume)), ..state.clone() }
}

/// Applies `edit` to every volume record that `is_selected` accepts, and commits the result.
pub async fn update_matching(
    control: &Control,
    is_selected: impl Fn(&Volume) -> bool,
    edit: impl Fn(&ClusterState, &mut Volume),
) -> Result<ChangeSummary> {
    let decide = |cached: &CachedState| {
        let meant = cached.state.volumes.values().filter(|volume| is_selected(volume));
        let next = meant.fold(cached.state.clone(), |next, volume| {
            let mut volume = volume.as_ref().clone();
            edit(&next, &mut volume);
            state_with_volume(&next, volume)
        });
        diff_decision(control, cached, &next)
    };
    Box::pin(change(control, false, decide)).await
}

/// Whether two volumes belong to the same move.
pub fn moves_with(volume: &Volume, other: &Volume) -> bool {
    let is_same =
        volume.moving.as_ref().zip(other.moving.as_ref()).is_some_and(|(one, two)| (one.id, &one.to) == (two.id, &two.to));
    is_same && volume.holder == other.holder
}

/// Aborts a volume's move and records the error. The containers then run on the source server again.
pub async fn abort_move(control: &Control, volume: &Volume, error: &Error) -> Result<ChangeSummary> {
    let end = |_: &ClusterState, member: &mut Volume| {
        plan::storage::volume::end_move(member);
        member.move_error = Some(error.clone());
    };
    let changed = update_matching(control, |member| moves_with(member, volume), end).await?;
    if !changed.unchanged {
        record_event(control, &volume.name, format!("not moved: {error}"));
    }
    Ok(changed)
}
