//! Copies a container's image and files to the target server, and then places the container there.

use super::{steps, task::Task};
use crate::infrastructure::agents::{
    self,
    sync_relay::{Relay, Side},
};
use api::{
    Error, Kind, Name, Result,
    cluster::transfer::{InstanceFiles, Transfer, TransferState as State, TransferView},
    path,
};
use plan::ImageCopy;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a transfer waits for an unreachable server to return, which is enough for a reboot. The source container runs
/// meanwhile.
const SERVER_RETURN_TIMEOUT: Duration = Duration::from_secs(600);
/// The delay before a restarted source container is stopped again. A new program misses SIGTERM until it has set up its handler,
/// and would be killed only after its whole grace period.
const WARM_UP: Duration = Duration::from_secs(1);

impl Task<'_> {
    pub(super) async fn copy(&self, transfer: &Transfer) -> Result<()> {
        let TransferView { from, to, .. } = &transfer.view;
        self.wait_for_server_return(from).await?;
        if transfer.stopped.is_some() {
            self.recover(transfer).await?;
        }
        self.wait_for_server_return(to).await?;
        tokio::select! {
            copied = self.session(transfer) => copied,
            error = self.wait_for_silence(from) => Err(error),
            error = self.wait_for_silence(to) => Err(error),
        }
    }

    async fn wait_for_server_return(&self, server: &Name) -> Result<()> {
        let late =
            |_| Error::failed(format!("server {server} has not answered for {} minutes", SERVER_RETURN_TIMEOUT.as_secs() / 60));
        timeout(SERVER_RETURN_TIMEOUT, self.wait_for_server(server)).await.map_err(late)?
    }

    /// Waits for the source container to start again after an interrupted move, before it is stopped a second time.
    async fn recover(&self, transfer: &Transfer) -> Result<()> {
        let deadline = transfer.source.template.healthy_deadline.duration();
        let _ = timeout(deadline, self.wait_until(|state| steps::is_source_resumed(state, transfer))).await;
        self.commit(&[State::Copying], steps::mark_source_resumed).await?;
        sleep(WARM_UP).await;
        Ok(())
    }

    async fn session(&self, transfer: &Transfer) -> Result<()> {
        let TransferView { from, to, moves, .. } = &transfer.view;
        self.copy_images(transfer).await?;
        self.show(format!("list the files on {to}"));
        let source = self.connect(from, "send", &transfer.source_files()).await?;
        let target = self.connect(to, "receive", &transfer.target_files()).await?;
        let mut relay = Relay::open(source, target, |progress| self.report(progress)).await?;
        relay.converge(transfer.request.bandwidth).await?;
        if *moves {
            // The planner places nothing on a server that is currently silent.
            self.wait_for_server(to).await?;
            self.commit(&[State::Copying], steps::stop).await?;
        }
        relay.finish().await?;
        self.wait_for_server(to).await?;
        self.commit(&[State::Copying, State::Stopping], steps::switch).await
    }

    /// Copies the missing images to the target, which fetches their layers from any server that has them.
    async fn copy_images(&self, transfer: &Transfer) -> Result<()> {
        let (state, server) = (self.state(), &transfer.view.to);
        let is_missing = |digest: &String| state.reports.get(server).is_none_or(|report| !report.images.contains(digest));
        for container in &transfer.target.template.containers {
            let Some(digest) = container.image.digest.clone().filter(is_missing) else { continue };
            let copy = ImageCopy { image: container.image.name.clone(), digest, server: server.clone() };
            self.show(format!("copy image {} to {server}", copy.image));
            // Mark the error as retryable, because the server that supplied the layers may have gone away.
            self.transfers.images.copy_image(&state, &copy).await.map_err(|error| Error { kind: Kind::Unreachable, ..error })?;
        }
        Ok(())
    }

    async fn connect(&self, server: &Name, verb: &str, files: &InstanceFiles) -> Result<Side> {
        let agent = self.agent(server)?;
        let stream = agent.upgrade(&format!("{}:{verb}", path::TRANSFERS), files).await;
        Ok(Side::new(server, stream.map_err(|error| agents::with_server_name(server, error))?))
    }
}
