//! Brings image and files to the target, and switches the container over.

use super::Task;
use crate::{
    agents, clock,
    http::transfers::steps,
    proxy,
    reconcile::copies,
    relay::{Relay, Side},
};
use api::{
    Error, Kind, Name, Result, path,
    transfer::{InstanceFiles, Transfer, TransferState as State, TransferView},
};
use plan::ImageCopy;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// A transfer waits so long for a server to come back, which is enough for a reboot. The source runs meanwhile.
const AWAY_MAX: Duration = Duration::from_secs(600);
/// A program that has just started misses SIGTERM until it has set up its handler, and would be killed after its whole grace period.
const WARM_UP: Duration = Duration::from_secs(1);

impl Task {
    pub(super) async fn copy(&self, transfer: &Transfer) -> Result<()> {
        let TransferView { from, to, .. } = &transfer.view;
        self.awaited(from).await?;
        if transfer.stopped.is_some() {
            self.recover(transfer).await?;
        }
        self.awaited(to).await?;
        tokio::select! {
            copied = self.session(transfer) => copied,
            error = self.silence(from) => Err(error),
            error = self.silence(to) => Err(error),
        }
    }

    async fn awaited(&self, server: &Name) -> Result<()> {
        let late = |_| Error::failed(format!("server {server} has not answered for {} minutes", AWAY_MAX.as_secs() / 60));
        timeout(AWAY_MAX, self.present(server)).await.map_err(late)?
    }

    /// Lets a source that was stopped in vain come up, before it is stopped again.
    async fn recover(&self, transfer: &Transfer) -> Result<()> {
        let deadline = transfer.source.template.healthy_deadline.duration();
        let _ = timeout(deadline, self.until(|snapshot| steps::is_back(snapshot, transfer))).await;
        self.commit(&[State::Copying], |world, transfer| steps::back(world, transfer, clock::now())).await?;
        sleep(WARM_UP).await;
        Ok(())
    }

    async fn session(&self, transfer: &Transfer) -> Result<()> {
        let TransferView { from, to, moves, .. } = &transfer.view;
        self.images(transfer).await?;
        let source = self.connect(from, "send", &transfer.sent()).await?;
        let target = self.connect(to, "receive", &transfer.received()).await?;
        let report = |progress| _ = self.control.transfers.lock().insert(self.id, progress);
        let mut relay = Relay::open(source, target, report).await?;
        relay.converge(transfer.request.bandwidth).await?;
        if *moves {
            // The planner places nothing on a server that is silent just now.
            self.present(to).await?;
            self.commit(&[State::Copying], |world, transfer| steps::stop(world, transfer, clock::now())).await?;
        }
        relay.finish().await?;
        self.present(to).await?;
        self.commit(&[State::Copying, State::Stopping], |world, transfer| steps::switch(world, transfer, clock::now())).await
    }

    /// The target fetches the layers that it lacks from any server that has them.
    async fn images(&self, transfer: &Transfer) -> Result<()> {
        let (snapshot, server) = (self.control.world.now().snapshot, &transfer.view.to);
        let is_missing = |digest: &String| snapshot.reports.get(server).is_none_or(|report| !report.images.contains(digest));
        for container in &transfer.target.template.containers {
            let Some(digest) = container.image.digest.clone().filter(is_missing) else { continue };
            let copy = ImageCopy { image: container.image.name.clone(), digest, server: server.clone() };
            // It is tried again: the server that gave the layers may have gone away.
            copies::make(&self.control, &snapshot, &copy).await.map_err(|error| Error { kind: Kind::Unreachable, ..error })?;
        }
        Ok(())
    }

    async fn connect(&self, server: &Name, verb: &str, files: &InstanceFiles) -> Result<Side> {
        let agent = proxy::agent(&self.control, &self.control.world.now().snapshot, server)?;
        let stream = agent.upgrade(&format!("{}:{verb}", path::TRANSFERS), files).await;
        Ok(Side::new(server, stream.map_err(|error| agents::explain(server, error))?))
    }
}
