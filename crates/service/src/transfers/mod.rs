//! Runs the stored transfers (moves and copies of containers), each in its own task. The next step depends only on the stored
//! state, so a new manager can finish or undo a transfer that another one started.

mod cleanup;
mod copy;
mod start;

use crate::{
    Control, agents,
    http::{
        transfers::steps,
        write::{Decision, change},
    },
    proxy,
    state_cache::CachedState,
};
use api::{
    ClusterState, Error, InstanceId, Kind, Name, Result,
    cluster::{
        event::ObjectKind,
        server::Liveness,
        transfer::{Transfer, TransferState as State},
    },
};
use axum::http::Method;
use base::{backoff::Backoff, reconcile::Outcome};
use std::{collections::btree_map::Entry, sync::Arc, time::Duration};

/// The longest time between two passes. Every change in the store triggers one earlier.
const PERIOD: Duration = Duration::from_secs(86_400);
/// The minimum and maximum backoff after an error.
const RETRY: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(30));
/// How long a server may be silent before the transfer is interrupted.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);

pub fn start(control: &Control) {
    let own = control.clone();
    control.scope.component("transfers", async move {
        base::reconcile::run(&own.wake_planner, PERIOD, || async { spawn_tasks(&own) }).await
    });
}

fn spawn_tasks(control: &Control) -> Outcome {
    for transfer in control.cache.current().state.transfers.values() {
        if let Entry::Vacant(entry) = control.transfers.lock().entry(transfer.view.id) {
            entry.insert(transfer.view.progress);
            control.scope.critical_job("transfer", Task { control: control.clone(), id: transfer.view.id }.run());
        }
    }
    Outcome::Done
}

struct Task {
    control: Control,
    id: InstanceId,
}

impl Task {
    async fn run(self) {
        let mut backoff = Backoff::new(RETRY.0, RETRY.1);
        while let Some(transfer) = self.stored_transfer(&self.control.cache.current().state) {
            let outcome = match transfer.view.state {
                State::Copying => self.attempt(self.copy(&transfer)).await,
                State::Stopping => self.attempt(async { Err(Error::unreachable("the manager was restarted")) }).await,
                State::Starting => self.attempt(self.start(&transfer)).await,
                State::Undoing => self.undo(&transfer).await,
                State::Cleaning | State::Done => self.clean(&transfer).await,
                State::Discarding | State::Failed => self.discard(&transfer).await,
            };
            if let Err(error) = outcome {
                tracing::warn!(id = %self.id, %error, details = ?error.details, "a transfer is interrupted");
                tokio::time::sleep(backoff.next_delay()).await;
            }
        }
        self.control.transfers.lock().remove(&self.id);
    }

    fn stored_transfer(&self, state: &ClusterState) -> Option<Arc<Transfer>> {
        state.transfers.get(&self.id.to_string()).cloned()
    }

    /// Runs work that can be cancelled. If it fails because a server is unreachable, the transfer is interrupted and retried; any
    /// other failure aborts it.
    async fn attempt(&self, work: impl Future<Output = Result<()>>) -> Result<()> {
        let outcome = tokio::select! {
            outcome = work => outcome,
            () = self.wait_until(|state| self.stored_transfer(state).is_none_or(|one| one.view.error.is_some())) => Ok(()),
        };
        let Err(error) = outcome else { return Ok(()) };
        let open = [State::Copying, State::Stopping, State::Starting];
        if error.kind != Kind::Unreachable {
            return self.commit(&open, |cached, transfer| steps::abort(cached, transfer, error.clone())).await;
        }
        self.commit(&open, |cached, transfer| steps::interrupt(cached, transfer, error.clone())).await?;
        Err(error)
    }

    /// Commits a step, unless the transfer has meanwhile left the states in `from`.
    async fn commit(&self, from: &[State], step: impl Fn(&CachedState, Transfer) -> Result<Decision>) -> Result<()> {
        let changed = change(&self.control, false, |cached| {
            let stored = self.stored_transfer(&cached.state).filter(|transfer| from.contains(&transfer.view.state));
            let mut transfer = Arc::unwrap_or_clone(stored.ok_or_else(|| Error::conflict("the transfer was cancelled"))?);
            transfer.view.progress = self.control.transfers.lock().get(&self.id).copied().unwrap_or_default();
            Ok(Decision { guards: vec![self.control.leader.guard()], ..Decision::default() }.and(step(cached, transfer)?))
        });
        changed.await.map(drop)
    }

    async fn wait_until(&self, condition: impl Fn(&ClusterState) -> bool) {
        self.wait_for_value(|state| condition(state).then_some(())).await;
    }

    async fn wait_for_value<T>(&self, find: impl Fn(&ClusterState) -> Option<T>) -> T {
        let mut worlds = self.control.cache.subscribe();
        loop {
            let found = find(&worlds.borrow_and_update().state);
            match found {
                Some(found) => return found,
                // Ignore the error: the channel cannot close, because its sender lives as long as `control`.
                None => drop(worlds.changed().await),
            }
        }
    }

    /// Waits until a server is alive and has reported. Fails if it is removed from the cluster.
    async fn wait_for_server(&self, server: &Name) -> Result<()> {
        let removed = || Err(Error::not_found(format!("server {server} was removed from the cluster")));
        self.wait_for_value(|now| {
            if now.servers.contains_key(server) { is_responsive(now, server).then_some(Ok(())) } else { Some(removed()) }
        })
        .await
    }

    /// Completes with an error once a server has been silent for [`SILENCE_TIMEOUT`].
    async fn wait_for_silence(&self, server: &Name) -> Error {
        loop {
            self.wait_until(|state| !is_responsive(state, server)).await;
            if tokio::time::timeout(SILENCE_TIMEOUT, self.wait_until(|state| is_responsive(state, server))).await.is_err() {
                return Error::unreachable(format!("server {server} does not answer"));
            }
        }
    }

    async fn call(&self, server: &Name, method: Method, path: &str, body: &(impl serde::Serialize + Sync)) -> Result<()> {
        let agent = proxy::agent(&self.control, &self.control.cache.current().state, server)?;
        agent.send(method, path, body).await.map_err(|error| agents::with_server_name(server, error))
    }

    fn record_event(&self, transfer: &Transfer, message: String) {
        self.control.events.record(ObjectKind::Container, transfer.view.container.as_str(), message);
    }
}

fn is_responsive(state: &ClusterState, server: &Name) -> bool {
    state.liveness(server) == Liveness::Alive && state.reports.contains_key(server)
}
