//! What the routes and the reconciler of volumes share: calls to agents, commits, and what the manager knows without storing it.

pub mod failover;

use crate::{
    Control, agents,
    http::write::{Decision, change},
    proxy,
    world::World,
};
use api::{
    Error, Name, Result, Snapshot, key, path,
    transfer::TransferProgress,
    view::Changed,
    volume::{Volume, lease::Wait, order::Inspected},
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
const WORK: Duration = Duration::from_secs(86_400);
/// Longest wait for an agent that only looks.
const LOOK: Duration = Duration::from_secs(5);

/// Soft state about volumes.
#[derive(Default)]
pub struct Board(Mutex<BTreeMap<String, Notes>>);

/// Soft state about one volume.
#[derive(Default)]
pub struct Notes {
    /// The lease of the holder of an epoch.
    pub lease: Option<(u64, Wait)>,
    pub progress: Option<TransferProgress>,
    /// What does not work, by the task that tries it.
    pub troubles: BTreeMap<String, Error>,
}

impl Board {
    pub fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Notes>> {
        self.0.lock().ignore_poison()
    }

    pub fn with<T>(&self, name: &str, work: impl FnOnce(&mut Notes) -> T) -> T {
        work(self.lock().entry(name.to_owned()).or_default())
    }

    pub fn troubles(&self, name: &str) -> Vec<Error> {
        self.lock().get(name).into_iter().flat_map(|notes| notes.troubles.values().cloned()).collect()
    }
}

/// Has an agent do something with volumes.
pub async fn call<T: DeserializeOwned>(
    control: &Control,
    server: &Name,
    verb: &str,
    order: &(impl Serialize + Sync),
) -> Result<T> {
    let agent = proxy::agent(control, &control.world.now().snapshot, server)?.within(WORK);
    agent.send(Method::POST, &format!("{}:{verb}", path::VOLUMES), order).await.map_err(|error| agents::explain(server, error))
}

/// What a server has of a volume.
pub async fn inspect(control: &Control, server: &Name, name: &str) -> Result<Inspected> {
    crate::admit::volume::reachable(&control.world.now().snapshot, name, server)?;
    let late = |_| Error::unreachable(format!("server {server} does not answer"));
    tokio::time::timeout(LOOK, call(control, server, "inspect", &name)).await.map_err(late)?
}

/// Finishes work even if the client goes away, so that nothing is left half done.
pub fn detached<T: Send + 'static>(
    control: &Control,
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> impl Future<Output = Result<T>> {
    let (work, (done, outcome)) = (Box::pin(work), tokio::sync::oneshot::channel());
    control.scope.job(async move { drop(done.send(work.await)) });
    async { outcome.await.map_err(|_| Error::unreachable("the manager is stopping"))? }
}

pub fn key_of(name: &str) -> String {
    format!("{}{name}", key::VOLUMES)
}

pub fn note(control: &Control, name: &str, message: impl Into<String>) {
    control.events.note(api::event::Noun::Volume, name, message);
}

/// Writes all that differs in another version of the cluster, if this manager still leads.
pub fn difference(control: &Control, world: &World, next: &Snapshot) -> Result<Decision> {
    let now = &world.snapshot;
    let mut decision = Decision { guards: vec![control.leader.guard()], ..Decision::default() }
        .and(changed(world, key::VOLUMES, &now.volumes, &next.volumes)?)
        .and(changed(world, key::CONTAINERS, &now.containers, &next.containers)?)
        .and(changed(world, key::CONTAINER_PLANS, &now.container_plans, &next.container_plans)?)
        .and(changed(world, key::JOB_PLANS, &now.job_plans, &next.job_plans)?)
        .and(changed(world, key::APPS, &now.apps, &next.apps)?);
    decision.unchanged = decision.writes.is_empty();
    // The planner guards this key with every placement, so none is made for a holder that has just changed.
    let has_moved =
        next.volumes.values().any(|volume| now.volumes.get(&volume.name).is_none_or(|old| old.holder != volume.holder));
    if has_moved { decision.put(world, key::NEXT_INSTANCE.to_owned(), &(now.next_instance.max(1) + 1)) } else { Ok(decision) }
}

fn changed<K: Ord + Clone + Display, T: Eq + Serialize>(
    world: &World,
    prefix: &str,
    now: &OrdMap<K, Arc<T>>,
    next: &OrdMap<K, Arc<T>>,
) -> Result<Decision> {
    let mut differing = next.iter().take_while(|_| !now.ptr_eq(next)).filter(|(name, value)| now.get(*name) != Some(*value));
    differing.try_fold(Decision::default(), |decision, (name, value)| decision.put(world, format!("{prefix}{name}"), value))
}

/// The cluster with this record.
pub fn with(snapshot: &Snapshot, volume: Volume) -> Snapshot {
    Snapshot { volumes: snapshot.volumes.update(volume.name.clone(), Arc::new(volume)), ..snapshot.clone() }
}

/// Changes the records that are meant.
pub async fn edit(
    control: &Control,
    is_meant: impl Fn(&Volume) -> bool,
    edit: impl Fn(&Snapshot, &mut Volume),
) -> Result<Changed> {
    let decide = |world: &World| {
        let meant = world.snapshot.volumes.values().filter(|volume| is_meant(volume));
        let next = meant.fold(world.snapshot.clone(), |next, volume| {
            let mut volume = volume.as_ref().clone();
            edit(&next, &mut volume);
            with(&next, volume)
        });
        difference(control, world, &next)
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
pub async fn abort(control: &Control, volume: &Volume, error: &Error) -> Result<Changed> {
    let end = |_: &Snapshot, member: &mut Volume| {
        plan::volume::end_move(member);
        member.move_error = Some(error.clone());
    };
    let changed = edit(control, |member| moves_with(member, volume), end).await?;
    if !changed.unchanged {
        note(control, &volume.name, format!("not moved: {error}"));
    }
    Ok(changed)
}
