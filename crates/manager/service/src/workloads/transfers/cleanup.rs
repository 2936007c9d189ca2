//! Removes what a container move or copy no longer needs from its source or target server. The cleanup waits until that server
//! responds or leaves the cluster.

use super::{
    steps,
    task::{Task, is_responsive},
};
use crate::infrastructure::agents;
use api::{
    ClusterState, Error, InstanceId, Kind, Name, Result,
    cluster::{
        event::EventReason,
        transfer::{Transfer, TransferState as State, TransferView},
    },
    path,
    spec::ContainerSpec,
};
use std::time::Duration;
use tokio::time::timeout;

/// The longest wait for an agent's report when the wait serves only to let the user's next command see the result.
const REPORT_TIMEOUT: Duration = Duration::from_secs(10);

impl Task<'_> {
    /// Restarts the source container once the transferred container is gone from the target server.
    pub(super) async fn undo(&self, transfer: &Transfer) -> Result<()> {
        let to = &transfer.view.to;
        // The target server must confirm its latest assignment. Until then, an earlier assignment that starts the container may
        // still be in flight.
        if self.wait_for_server(to).await.is_ok()
            && (self.transfers.agents.wait_until_applied().await.contains(to) || !is_responsive(&self.state(), to))
        {
            return Err(Error::unreachable(format!("server {to} has not confirmed its assignment")));
        }
        self.wait_until_instance_gone(to, self.id).await;
        self.commit(&[State::Undoing], |txn, transfer| steps::resume(txn, transfer, State::Discarding)).await
    }

    pub(super) async fn discard(&self, transfer: &Transfer) -> Result<()> {
        self.notify_target(transfer, "discard").await?;
        self.wait_until_volumes_gone(&transfer.view.to, &transfer.target).await;
        let _ = timeout(REPORT_TIMEOUT, self.wait_until(|state| steps::is_source_resumed(state, transfer))).await;
        self.finish(transfer).await
    }

    pub(super) async fn clean(&self, transfer: &Transfer) -> Result<()> {
        let TransferView { from, moves, .. } = &transfer.view;
        self.notify_target(transfer, "keep").await?;
        if *moves {
            self.wait_until_instance_gone(from, transfer.placement.id).await;
            for volume in transfer.source_files().volumes.values() {
                self.try_removal(transfer, from, self.delete_volume(from, volume)).await?;
            }
            self.wait_until_volumes_gone(from, &transfer.source).await;
        }
        self.finish(transfer).await
    }

    async fn delete_volume(&self, server: &Name, volume: &str) -> Result<()> {
        let path = format!("{}/{}", path::VOLUMES, path::segment(volume));
        self.agent(server)?.delete(&path, &()).await.map_err(|error| agents::with_server_name(server, error))
    }

    async fn notify_target(&self, transfer: &Transfer, verb: &str) -> Result<()> {
        let (to, path) = (&transfer.view.to, format!("{}:{verb}", path::TRANSFERS));
        self.try_removal(transfer, to, self.post(to, &path, &transfer.target_files())).await
    }

    /// Runs a removal on a server. If the server rejects it, the files stay there and an event is recorded, but the transfer's
    /// result is unchanged.
    async fn try_removal(&self, transfer: &Transfer, server: &Name, removal: impl Future<Output = Result<()>>) -> Result<()> {
        if self.wait_for_server(server).await.is_err() {
            return Ok(());
        }
        match removal.await {
            Err(error) if error.kind != Kind::Unreachable => {
                let (container, message) =
                    (steps::container(&transfer.view.container), format!("files are left on {server}: {error}"));
                self.transfers.cluster.record(self.ctx.actor(), container, EventReason::CleanupFailed, message);
            }
            outcome => outcome?,
        }
        Ok(())
    }

    async fn wait_until_instance_gone(&self, server: &Name, id: InstanceId) {
        let is_gone = |now: &ClusterState| is_responsive(now, server) && now.instance_report(server, id).is_none();
        self.wait_until(|now| is_gone(now) || !now.servers.contains_key(server)).await;
    }

    /// Waits until a server no longer reports a container's volumes, since they would block the next transfer to that server.
    async fn wait_until_volumes_gone(&self, server: &Name, spec: &ContainerSpec) {
        let lists = |now: &ClusterState, volume: &str| {
            now.reports.get(server).is_some_and(|report| report.usage.volumes.contains(volume))
        };
        let _ = timeout(
            REPORT_TIMEOUT,
            self.wait_until(|now| !plan::storage::volume::local(now, &spec.template).any(|volume| lists(now, volume))),
        )
        .await;
    }
}
