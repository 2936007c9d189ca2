//! Reconciles volumes: assigning them to servers, replication, fail-over and moves, each in its own task. The work is derived
//! from the store, so a new manager resumes it.

mod moving;
mod replication;

use crate::{
    Control, admit, clock,
    http::write::change,
    volumes::{self, failover},
};
use api::{
    ClusterState, Error, Name, Result, Span,
    volume::{Departure, Volume, agent_request::Create},
};
use base::{backoff::Backoff, reconcile::Outcome, sync::IgnorePoison as _};
use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// The longest time between two passes. Every change in the cluster triggers one earlier.
const PERIOD: Duration = Duration::from_secs(86_400);
/// The minimum and maximum backoff after an error.
const RETRY: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(3));

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum TaskKind {
    /// Create the volume on the server of its first container.
    Bind(Name),
    /// Choose servers for missing copies.
    AssignCopies,
    /// Keep the copy on this server up to date.
    Replicate(Name),
    /// Fail over when the lease of the server that holds the volume expires.
    WatchLease,
    Move(u64),
}

/// Identifies a running task. A task ends when its volume's epoch changes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    volume: String,
    epoch: u64,
    kind: TaskKind,
}

fn needed_tasks(state: &ClusterState, volume: &Volume) -> Vec<TaskKind> {
    if volume.deleting || volume.capabilities().shared {
        return Vec::new();
    }
    if volume.holder.is_none() {
        return plan::storage::volume::first_server(state, &volume.name).cloned().map(TaskKind::Bind).into_iter().collect();
    }
    let present: Vec<&Name> = volume.copies.keys().filter(|server| state.servers.contains_key(*server)).collect();
    let lacks = volume.moving.is_none() && volume.replication.is_some_and(|wanted| present.len() + 1 < wanted.copies.into());
    let fill = (lacks && !plan::storage::volume::copy_servers(state, volume).is_empty()).then_some(TaskKind::AssignCopies);
    // When several volumes move together, only the first one gets a task, which moves them all.
    let is_first =
        || state.volumes.values().find(|other| volumes::moves_with(other, volume)).is_some_and(|first| first.name == volume.name);
    let moving = volume.moving.as_ref().filter(|_| is_first()).map(|moving| TaskKind::Move(moving.id));
    let shipped = present.into_iter().filter(|server| volume.moving.as_ref().is_none_or(|moving| moving.to != **server));
    shipped
        .cloned()
        .map(TaskKind::Replicate)
        .chain(fill)
        .chain(moving)
        .chain(volume.replication.map(|_| TaskKind::WatchLease))
        .collect()
}

pub fn start(control: &Control) {
    let (own, running) = (control.clone(), Arc::default());
    control.scope.component("volumes", async move {
        base::reconcile::run(&own.wake_planner, PERIOD, || async { spawn_tasks(&own, &running) }).await
    });
}

fn spawn_tasks(control: &Control, running: &Arc<Mutex<BTreeSet<Key>>>) -> Outcome {
    let state = control.cache.current().state;
    control.volumes.lock().retain(|name, _| state.volumes.contains_key(name));
    for volume in state.volumes.values() {
        let keys =
            needed_tasks(&state, volume).into_iter().map(|kind| Key { volume: volume.name.clone(), epoch: volume.epoch, kind });
        for key in keys.filter(|key| running.lock().ignore_poison().insert(key.clone())) {
            let (task, running) = (Task { control: control.clone(), key }, Arc::clone(running));
            control.scope.critical_job("volume", async move {
                Box::pin(task.run()).await;
                running.lock().ignore_poison().remove(&task.key);
                task.control.wake_planner.wake();
            });
        }
    }
    Outcome::Done
}

struct Task {
    control: Control,
    key: Key,
}

impl Task {
    async fn run(&self) {
        let mut backoff = Backoff::new(RETRY.0, RETRY.1);
        if let Some(volume) = self.volume_if_needed(&self.cluster_state()).filter(|_| self.key.kind == TaskKind::WatchLease) {
            // Start a fresh lease. If the volume was replicated before, that lease expired long ago, and the volume's server has
            // had no chance to renew it.
            failover::lease(&self.control, &volume, true);
        }
        while let Some(volume) = self.volume_if_needed(&self.cluster_state()) {
            // These futures are boxed because each holds several cluster states, which is too much for a thread's stack.
            let outcome = match &self.key.kind {
                TaskKind::Bind(server) => self.bind(&volume, server).await,
                TaskKind::AssignCopies => {
                    self.edit(|state, volume| admit::volume::settings::assign_copies(state, volume, &[])).await
                }
                TaskKind::Replicate(server) => Box::pin(self.replicate(&volume, server)).await,
                TaskKind::WatchLease => Box::pin(self.watch_lease(&volume)).await,
                TaskKind::Move(_) => Box::pin(self.run_move(&volume)).await,
            };
            let failure = outcome.err().filter(|_| self.volume_if_needed(&self.cluster_state()).is_some());
            self.set_error(failure.clone());
            if failure.is_some() {
                sleep(backoff.next_delay()).await;
            }
        }
        self.set_error(None);
    }

    fn cluster_state(&self) -> ClusterState {
        self.control.cache.current().state
    }

    /// Returns the volume if it still needs this task.
    fn volume_if_needed(&self, state: &ClusterState) -> Option<Arc<Volume>> {
        let volume = state.volumes.get(&self.key.volume).filter(|volume| volume.epoch == self.key.epoch);
        volume.filter(|volume| needed_tasks(state, volume).contains(&self.key.kind)).cloned()
    }

    async fn wait_until(&self, condition: impl Fn(&ClusterState) -> bool) {
        let _ = self.control.cache.subscribe().wait_for(|cached| condition(&cached.state)).await;
    }

    /// Sets or clears this task's error, which is shown with the volume. Only the first error of a series becomes an event.
    fn set_error(&self, error: Option<Error>) {
        let (Key { volume, kind, epoch }, board) = (&self.key, &self.control.volumes);
        let task = format!("{kind:?} {epoch}");
        let Some(error) = error else { return drop(board.with_entry(volume, |notes| notes.errors.remove(&task))) };
        if board.with_entry(volume, |notes| notes.errors.insert(task, error.clone())).is_none() {
            volumes::record_event(&self.control, volume, error.message);
        }
    }

    async fn edit(&self, edit: impl Fn(&ClusterState, &mut Volume)) -> Result<()> {
        let is_own = |volume: &Volume| volume.name == self.key.volume && volume.epoch == self.key.epoch;
        volumes::update_matching(&self.control, is_own, edit).await.map(drop)
    }

    async fn bind(&self, volume: &Volume, server: &Name) -> Result<()> {
        let (control, name) = (&self.control, &volume.name);
        volumes::call_agent::<()>(
            control,
            server,
            "create",
            &Create { name: name.clone(), storage: volume.storage.clone(), from: None },
        )
        .await?;
        let bound = change(control, false, |cached| {
            let unbound = cached.state.volumes.get(name).filter(|volume| volume.holder.is_none());
            let group = unbound.map(|volume| volume.name.clone()).into_iter().collect();
            volumes::diff_decision(
                control,
                cached,
                &plan::storage::volume::relocated(&cached.state, &group, server, Departure::Moved),
            )
        });
        bound.await.map(drop)
    }

    /// Waits for the lease of the server that holds the volume to expire, then fails over. A volume that nothing mounts waits for
    /// that server to return instead, because a fail-over could only lose data.
    async fn watch_lease(&self, volume: &Volume) -> Result<()> {
        let left = match failover::lease(&self.control, volume, false).remaining(clock::now().0) {
            Some(left) => left.duration(),
            None if plan::storage::volume::mounting(&self.cluster_state(), &volume.name).next().is_none() => RETRY.1,
            None => match failover::fail_over(&self.control, volume, Span(0), false).await? {
                failover::Outcome::Done(_) => return Ok(()),
                failover::Outcome::Early(left) => left.duration(),
            },
        };
        self.set_error(None);
        let _ = timeout(left, self.wait_until(|state| self.volume_if_needed(state).is_none())).await;
        Ok(())
    }
}
