//! Sync sessions between the server that holds a volume and another server, including the session that keeps a copy up to date.

use super::Task;
use crate::{
    admit, agents, clock, proxy,
    sync_relay::{Relay, Side},
};
use api::{
    ClusterState, Error, Name, Result, Span,
    cluster::{server::Liveness, transfer::TransferProgress},
    path,
    volume::{
        Volume,
        agent_request::{SyncPayload, SyncRequest},
    },
};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How many sync rounds (incremental copies) start within the time for which a volume's copy counts as up to date. One of them
/// may then fail, or take twice as long.
const ROUNDS: u64 = 3;
/// How long a server must be lost before its session ends. A busy server may appear lost for a moment.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(2);

impl Task {
    /// Runs `work` until it finishes, one of the servers is lost, or the task is no longer needed.
    pub(super) async fn run_while_reachable<T>(&self, servers: [&Name; 2], work: impl Future<Output = Result<T>>) -> Result<T> {
        let reach = |now: &ClusterState| {
            servers.iter().try_for_each(|server| admit::volume::check_reachable(now, &self.key.volume, server))
        };
        let silence = async {
            loop {
                self.wait_until(|now| reach(now).is_err()).await;
                let _ = timeout(SILENCE_TIMEOUT, self.wait_until(|now| reach(now).is_ok())).await;
                if let Some(server) = servers.iter().find(|server| self.cluster_state().liveness(server) == Liveness::Lost) {
                    return Error::unreachable(format!("server {server} does not answer"));
                }
            }
        };
        tokio::select! {
            outcome = work => outcome,
            error = silence => Err(error),
            () = self.wait_until(|now| self.volume_if_needed(now).is_none()) => Err(Error::conflict("it is not wanted any more")),
        }
    }

    pub(super) async fn open<F: FnMut(TransferProgress)>(&self, from: &Name, order: &SyncRequest, report: F) -> Result<Relay<F>> {
        Relay::open(self.connect(from, "send", order).await?, self.connect(&order.to, "receive", order).await?, report).await
    }

    async fn connect(&self, server: &Name, verb: &str, order: &SyncRequest) -> Result<Side> {
        let stream = proxy::agent(&self.control, &self.cluster_state(), server)?
            .upgrade(&format!("{}:{verb}", path::VOLUMES), order)
            .await;
        Ok(Side::new(server, stream.map_err(|error| agents::with_server_name(server, error))?))
    }

    pub(super) async fn replicate(&self, volume: &Volume, to: &Name) -> Result<()> {
        let Some(from) = &volume.holder else { return Ok(()) };
        let order =
            SyncRequest { volumes: [(volume.name.clone(), volume.epoch)].into(), to: to.clone(), cargo: SyncPayload::Copy };
        let ended = self.run_while_reachable([from, to], Box::pin(self.run_rounds(from, &order))).await;
        ended.map_err(|error| Error {
            message: format!("changes of volume {} do not reach its copy on {to}: {error}", volume.name),
            ..error
        })
    }

    /// Runs sync rounds (incremental copies) for as long as the volume is replicated. The session stays open, so that each round
    /// reads only the changed files.
    async fn run_rounds(&self, from: &Name, order: &SyncRequest) -> Result<()> {
        let mut relay = self.open(from, order, |_| {}).await?;
        let wanted = |now: &ClusterState| now.volumes.get(&self.key.volume).and_then(|volume| volume.replication);
        while let Some(replication) = wanted(&self.cluster_state()) {
            // The source server captures the volume after this time, so the copy is at least this recent.
            let taken = clock::now();
            relay.round(false, None).await?;
            self.edit(|_, volume| volume.copies.get_mut(&order.to).into_iter().for_each(|copy| *copy = Some(taken))).await?;
            let took = clock::now().since(taken);
            let slow = || {
                Error::failed(format!(
                    "copying volume {} to {} takes {took}, too long for a loss of {}",
                    self.key.volume, order.to, replication.rpo
                ))
            };
            self.set_error((took.0 * 2 > replication.max_copy_age().0).then(slow));
            tokio::select! {
                () = sleep(taken.after(Span(replication.max_copy_age().0 / ROUNDS)).since(clock::now()).duration()) => {}
                () = self.wait_until(|now| wanted(now) != Some(replication)) => {}
            }
        }
        Ok(())
    }
}
