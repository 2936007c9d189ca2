//! What the routes and the reconciler of volumes share: calls to agents, commits, and what the manager knows without storing it.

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

/// Longest wait for an agent that copies a volume on its own disk.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(86_400);
/// Longest wait for an agent that only looks.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Soft state about volumes.
#[derive(Default)]
pub struct VolumeTracker(Mutex<BTreeMap<String, TrackedVolume>>);

/// Soft state about one volume.
#[derive(Default)]
pub struct TrackedVolume {
    /// The lease of the holder of an epoch.
    pub lease: Option<(u64, TakeoverTimer)>,
    pub progress: Option<TransferProgress>,
    /// What does not work, by the task that tries it.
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

/// Has an agent do something with volumes.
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

/// What a server has of a volume.
pub async fn inspect(control: &Control, server: &Name, name: &str) -> Result<VolumeInspection> {
    crate::admit::volume::check_reachable(&control.cache.current().state, name, server)?;
    let late = |_| Error::unreachable(format!("server {server} does not answer"));
    tokio::time::timeout(INSPECT_TIMEOUT, call_agent(control, server, "inspect", &name)).await.map_err(late)?
}

/// Finishes work even if the client goes away, so that nothing is left half done.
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

/// Writes all that differs in another version of the cluster, if this manager still leads.
pub fn diff_decision(control: &Control, cached: &CachedState, next: &ClusterState) -> Result<Decision> {
    let now = &cached.state;
    let mut decision = Decision { guards: vec![control.leader.guard()], ..Decision::default() }
        .and(put_changed(cached, store_key::VOLUMES, &now.volumes, &next.volumes)?)
        .and(put_changed(cached, store_key::CONTAINERS, &now.containers, &next.containers)?)
        .and(put_changed(cached, store_key::CONTAINER_PLANS, &now.container_plans, &next.container_plans)?)
        .and(put_changed(cached, store_key::JOB_PLANS, &now.job_plans, &next.job_plans)?)
        .and(put_changed(cached, store_key::APPS, &now.apps, &next.apps)?);
    decision.unchanged = decision.writes.is_empty();
    // The planner guards this key with every placement, so none is made for a holder that has just changed.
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

/// The cluster with this record.
pub fn state_with_volume(state: &ClusterState, volume: Volume) -> ClusterState {
    ClusterState { volumes: state.volumes.update(volume.name.clone(), Arc::new(volume)), ..state.clone() }
}

/// Changes the records that are meant.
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

/// Whether a volume takes part in the move of another.
pub fn moves_with(volume: &Volume, other: &Volume) -> bool {
    let is_same =
        volume.moving.as_ref().zip(other.moving.as_ref()).is_some_and(|(one, two)| (one.id, &one.to) == (two.id, &two.to));
    is_same && volume.holder == other.holder
}

/// Gives a move up. The containers run on the source again.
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
