//! Removes the side of a transfer that is not needed any more. This waits for a server until it answers or leaves the cluster.

use super::{Task, answers};
use crate::{http::transfers::steps, settled};
use api::{
    Error, InstanceId, Kind, Name, Result, Snapshot, path,
    spec::ContainerSpec,
    transfer::{Transfer, TransferState as State, TransferView},
};
use axum::http::Method;
use std::time::Duration;
use tokio::time::timeout;

/// Longest wait for a report that only makes the next command see the result.
const REPORTED: Duration = Duration::from_secs(10);

impl Task {
    /// Lets the source run again once the target does not.
    pub(super) async fn undo(&self, transfer: &Transfer) -> Result<()> {
        let to = &transfer.view.to;
        // Only a report on the latest assignment proves that no order to start is still on its way.
        if self.present(to).await.is_ok()
            && (settled::settled(&self.control).await.contains(to) || !answers(&self.control.world.now().snapshot, to))
        {
            return Err(Error::unreachable(format!("server {to} has not confirmed its assignment")));
        }
        self.gone(to, self.id).await;
        self.commit(&[State::Undoing], |world, transfer| steps::resume(world, transfer, State::Discarding)).await
    }

    pub(super) async fn discard(&self, transfer: &Transfer) -> Result<()> {
        let TransferView { to, error, .. } = &transfer.view;
        self.tell_target(transfer, "discard").await?;
        self.unlisted(to, &transfer.target).await;
        let _ = timeout(REPORTED, self.until(|snapshot| steps::is_back(snapshot, transfer))).await;
        self.commit(&[transfer.view.state], steps::end).await?;
        self.note(transfer, format!("transfer to {to} undone: {}", error.as_ref().map_or("", |error| &error.message)));
        Ok(())
    }

    pub(super) async fn clean(&self, transfer: &Transfer) -> Result<()> {
        let TransferView { from, name, to, moves, down, .. } = &transfer.view;
        self.tell_target(transfer, "keep").await?;
        if *moves {
            self.gone(from, transfer.placement.id).await;
            for volume in transfer.sent().volumes.values() {
                let path = format!("{}/{}", path::VOLUMES, path::segment(volume));
                self.tolerate(transfer, from, self.call(from, Method::DELETE, &path, &())).await?;
            }
            self.unlisted(from, &transfer.source).await;
        }
        self.commit(&[transfer.view.state], steps::end).await?;
        let down = down.map(|down| format!(", down for {down}")).unwrap_or_default();
        self.note(transfer, format!("{} from {from} to {to}:{name}{down}", if *moves { "moved" } else { "copied" }));
        Ok(())
    }

    async fn tell_target(&self, transfer: &Transfer, verb: &str) -> Result<()> {
        let (to, path) = (&transfer.view.to, format!("{}:{verb}", path::TRANSFERS));
        self.tolerate(transfer, to, self.call(to, Method::POST, &path, &transfer.received())).await
    }

    /// What a server refuses to remove stays there, with an event. It does not change the result of the transfer.
    async fn tolerate(&self, transfer: &Transfer, server: &Name, removal: impl Future<Output = Result<()>>) -> Result<()> {
        if self.present(server).await.is_err() {
            return Ok(());
        }
        match removal.await {
            Err(error) if error.kind != Kind::Unreachable => self.note(transfer, format!("files are left on {server}: {error}")),
            outcome => outcome?,
        }
        Ok(())
    }

    async fn gone(&self, server: &Name, id: InstanceId) {
        let is_gone = |now: &Snapshot| answers(now, server) && now.instance_report(server, id).is_none();
        self.until(|now| is_gone(now) || !now.servers.contains_key(server)).await;
    }

    /// Waits until a server no longer reports a container's volumes, which would refuse the next transfer to it.
    async fn unlisted(&self, server: &Name, spec: &ContainerSpec) {
        let lists =
            |now: &Snapshot, volume: &str| now.reports.get(server).is_some_and(|report| report.usage.volumes.contains(volume));
        let _ =
            timeout(REPORTED, self.until(|now| !plan::volume::local(now, &spec.template).any(|volume| lists(now, volume)))).await;
    }
}
