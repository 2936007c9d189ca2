//! Keeps the copy of a volume on another server up to date.

use super::Task;
use api::{
    ClusterState, Error, Name, Result, Span,
    volume::{
        Volume,
        agent_request::{SyncPayload, SyncRequest},
    },
};
use cluster::clock;
use tokio::time::sleep;

/// How many sync rounds (incremental copies) start within the time for which a volume's copy counts as up to date. One of them
/// may then fail, or take twice as long.
const ROUNDS: u64 = 3;

impl Task {
    /// Runs a sync session until it fails, one of the servers is lost, or the task is no longer needed.
    pub(super) async fn replicate(&self, volume: &Volume, to: &Name) -> Result<()> {
        let Some(from) = &volume.holder else { return Ok(()) };
        let order =
            SyncRequest { volumes: [(volume.name.clone(), volume.epoch)].into(), to: to.clone(), cargo: SyncPayload::Copy };
        let ended = tokio::select! {
            biased;
            () = self.wait_until(|now| self.volume_if_needed(now).is_none()) => Err(Error::conflict("the copy is no longer needed")),
            error = self.volumes.wait_until_lost([from, to]) => Err(error),
            outcome = Box::pin(self.run_rounds(from, &order)) => outcome,
        };
        ended.map_err(|error| Error {
            message: format!("changes of volume {} do not reach its copy on {to}: {error}", volume.name),
            ..error
        })
    }

    /// Runs sync rounds (incremental copies) for as long as the volume is replicated. The session stays open, so that each round
    /// reads only the changed files.
    async fn run_rounds(&self, from: &Name, order: &SyncRequest) -> Result<()> {
        // A server reports only after its hello, which shows whether the holder's data is older than the copy.
        self.wait_until(|now| now.reports.contains_key(from) && now.reports.contains_key(&order.to)).await;
        let mut relay = self.volumes.open_sync(from, order, |_| {}).await?;
        let wanted = |now: &ClusterState| now.volumes.get(&self.key.volume).and_then(|volume| volume.replication);
        while let Some(replication) = wanted(&self.cluster.state()) {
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
