//! Takes a transfer's record from one state to the next, and retries what an unreachable server interrupts.

use super::{Transfers, steps};
use crate::infrastructure::agents;
use api::{
    ClusterState, Error, InstanceId, Kind, Name, Result,
    cluster::{
        server::Liveness,
        transfer::{Transfer, TransferProgress, TransferState as State, TransferView},
    },
    operation::OperationProgress,
};
use base::backoff::Backoff;
use cluster::Transaction;
use operation::Context;
use serde::{Deserialize, Serialize};
use std::{sync::Arc, time::Duration};
use wire::client::Client;

/// The minimum and maximum backoff after an error.
const RETRY: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(30));
/// How long a server may be silent before the transfer is interrupted.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// The data of a transfer's operation.
#[derive(Serialize, Deserialize)]
pub struct Data {
    /// The transfer's id.
    pub(super) id: InstanceId,
    /// What will be different on the target.
    pub(super) warnings: Vec<String>,
    /// The transfer's final view, once it has ended.
    pub(super) ended: Option<TransferView>,
}

/// One step's work on a transfer.
pub struct Task<'a> {
    pub transfers: &'a Transfers,
    pub ctx: &'a Context<Data>,
    pub id: InstanceId,
}

impl<'a> Task<'a> {
    pub fn new(transfers: &'a Transfers, ctx: &'a Context<Data>) -> Result<Self> {
        Ok(Self { transfers, ctx, id: ctx.data()?.id })
    }

    /// Works on the transfer until it has ended or is in a state that `applies` rejects.
    pub async fn run_while(&self, applies: impl Fn(State) -> bool) {
        let mut backoff = Backoff::new(RETRY.0, RETRY.1);
        while let Some(transfer) = self.stored_transfer().filter(|transfer| applies(transfer.view.state)) {
            self.show(transfer.view.state.as_str());
            let outcome = match transfer.view.state {
                State::Copying => self.settle(Box::pin(self.copy(&transfer)).await).await,
                State::Stopping => self.settle(Err(Error::unreachable("the manager was restarted"))).await,
                State::Starting => self.settle(self.start(&transfer).await).await,
                State::Undoing => self.undo(&transfer).await,
                State::Cleaning | State::Done => self.clean(&transfer).await,
                State::Discarding | State::Failed => self.discard(&transfer).await,
            };
            if let Err(error) = outcome {
                tracing::warn!(id = %self.id, %error, details = ?error.details, "a transfer is interrupted");
                self.show(format!("interrupted: {}", error.message));
                tokio::time::sleep(backoff.next_delay()).await;
            }
        }
    }

    pub fn state(&self) -> ClusterState {
        self.transfers.cluster.state()
    }

    pub fn stored_transfer(&self) -> Option<Arc<Transfer>> {
        self.state().transfers.get(&self.id.to_string()).cloned()
    }

    /// Records the failure of an attempt. If a server was unreachable, the transfer is interrupted and retried. Any other failure
    /// aborts it.
    async fn settle(&self, outcome: Result<()>) -> Result<()> {
        let Err(error) = outcome else { return Ok(()) };
        if error.kind != Kind::Unreachable {
            return self.commit(&steps::OPEN, |txn, transfer| steps::abort(txn, transfer, error.clone())).await;
        }
        self.commit(&steps::OPEN, |txn, transfer| steps::interrupt(txn, transfer, error.clone())).await?;
        Err(error)
    }

    /// Commits a transition, unless the transfer has meanwhile left the states in `from`.
    pub async fn commit(&self, from: &[State], stage: impl Fn(&mut Transaction, Transfer) -> Result<()> + Sync) -> Result<()> {
        let committed = self.ctx.transact(|txn, _| {
            let transfer = self.transfer_in(txn, from)?;
            stage(txn, transfer)
        });
        committed.await
    }

    /// Ends the transfer, and keeps its final view for the operation's result.
    pub async fn finish(&self, transfer: &Transfer) -> Result<()> {
        let committed = self.ctx.transact(|txn, data| {
            let transfer = self.transfer_in(txn, &[transfer.view.state])?;
            data.ended = Some(steps::finish(txn, transfer)?);
            Ok(())
        });
        committed.await?;
        self.transfers.counters().remove(&self.id);
        Ok(())
    }

    /// Returns the transfer with its latest counters. Fails unless it is in one of `states`.
    fn transfer_in(&self, txn: &Transaction, states: &[State]) -> Result<Transfer> {
        let stored = txn.state().transfers.get(&self.id.to_string()).filter(|one| states.contains(&one.view.state)).cloned();
        let mut transfer = Arc::unwrap_or_clone(stored.ok_or_else(|| Error::conflict("the transfer was cancelled"))?);
        transfer.view.progress = self.transfers.counters().get(&self.id).copied().unwrap_or(transfer.view.progress);
        Ok(transfer)
    }

    /// Shows what the operation is doing.
    pub fn show(&self, message: impl Into<String>) {
        self.ctx.progress(OperationProgress::message(message));
    }

    /// Shows the progress of the file copy.
    pub fn report(&self, progress: TransferProgress) {
        let before = self.transfers.counters().insert(self.id, progress);
        // Most frames change only the number of bytes sent, which the operation does not show.
        if before.is_none_or(|before| TransferProgress { sent: progress.sent, ..before } != progress) {
            let message = format!("copy files, round {}", progress.round);
            self.ctx.progress(OperationProgress {
                message,
                done: Some(progress.done),
                total: Some(progress.total),
                blocked: false,
            });
        }
    }

    pub async fn wait_until(&self, condition: impl Fn(&ClusterState) -> bool) {
        self.wait_for_value(|state| condition(state).then_some(())).await;
    }

    pub async fn wait_for_value<T>(&self, find: impl Fn(&ClusterState) -> Option<T>) -> T {
        self.transfers.cluster.wait_for(move |cached| find(&cached.state)).await
    }

    /// Waits until a server is alive and has reported. Fails if it is removed from the cluster.
    pub async fn wait_for_server(&self, server: &Name) -> Result<()> {
        let removed = || Err(Error::not_found(format!("server {server} was removed from the cluster")));
        self.wait_for_value(|now| {
            if now.servers.contains_key(server) { is_responsive(now, server).then_some(Ok(())) } else { Some(removed()) }
        })
        .await
    }

    /// Completes with an error once a server has been silent for [`SILENCE_TIMEOUT`].
    pub async fn wait_for_silence(&self, server: &Name) -> Error {
        loop {
            self.wait_until(|state| !is_responsive(state, server)).await;
            if tokio::time::timeout(SILENCE_TIMEOUT, self.wait_until(|state| is_responsive(state, server))).await.is_err() {
                return Error::unreachable(format!("server {server} does not answer"));
            }
        }
    }

    pub fn agent(&self, server: &Name) -> Result<Client> {
        self.transfers.agents.of(&self.state(), server)
    }

    pub async fn post(&self, server: &Name, path: &str, body: &(impl Serialize + Sync)) -> Result<()> {
        self.agent(server)?.post(path, body).await.map_err(|error| agents::with_server_name(server, error))
    }
}

pub fn is_responsive(state: &ClusterState, server: &Name) -> bool {
    state.liveness(server) == Liveness::Alive && state.reports.contains_key(server)
}
