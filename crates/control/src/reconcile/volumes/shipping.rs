//! Sessions between the holder of a volume and another server, and the one that keeps a copy fresh.

use super::Task;
use crate::{
    admit, agents, clock, proxy,
    relay::{Relay, Side},
};
use api::{
    Error, Name, Result, Snapshot, Span, path,
    server::Liveness,
    transfer::TransferProgress,
    volume::{
        Volume,
        order::{Cargo, Shipment},
    },
};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// So many rounds begin within the time that a copy stays fresh. One may then fail, or take twice as long.
const ROUNDS: u64 = 3;
/// A server that is lost for so long ends a session. A busy one may seem lost for a moment.
const SILENT: Duration = Duration::from_secs(2);

impl Task {
    /// Does work with some servers, until one of them is lost or the duty ends.
    pub(super) async fn between<T>(&self, servers: [&Name; 2], work: impl Future<Output = Result<T>>) -> Result<T> {
        let reach =
            |now: &Snapshot| servers.iter().try_for_each(|server| admit::volume::reachable(now, &self.key.volume, server));
        let silence = async {
            loop {
                self.until(|now| reach(now).is_err()).await;
                let _ = timeout(SILENT, self.until(|now| reach(now).is_ok())).await;
                if let Some(server) = servers.iter().find(|server| self.now().liveness(server) == Liveness::Lost) {
                    return Error::unreachable(format!("server {server} does not answer"));
                }
            }
        };
        tokio::select! {
            outcome = work => outcome,
            error = silence => Err(error),
            () = self.until(|now| self.due(now).is_none()) => Err(Error::conflict("it is not wanted any more")),
        }
    }

    pub(super) async fn open<F: FnMut(TransferProgress)>(&self, from: &Name, order: &Shipment, report: F) -> Result<Relay<F>> {
        Relay::open(self.side(from, "send", order).await?, self.side(&order.to, "receive", order).await?, report).await
    }

    async fn side(&self, server: &Name, verb: &str, order: &Shipment) -> Result<Side> {
        let stream = proxy::agent(&self.control, &self.now(), server)?.upgrade(&format!("{}:{verb}", path::VOLUMES), order).await;
        Ok(Side::new(server, stream.map_err(|error| agents::explain(server, error))?))
    }

    pub(super) async fn ship(&self, volume: &Volume, to: &Name) -> Result<()> {
        let Some(from) = &volume.holder else { return Ok(()) };
        let order = Shipment { volumes: [(volume.name.clone(), volume.epoch)].into(), to: to.clone(), cargo: Cargo::Copy };
        let ended = self.between([from, to], Box::pin(self.rounds(from, &order))).await;
        ended.map_err(|error| Error {
            message: format!("changes of volume {} do not reach its copy on {to}: {error}", volume.name),
            ..error
        })
    }

    /// The session stays open, so that each round reads only the files that have changed.
    async fn rounds(&self, from: &Name, order: &Shipment) -> Result<()> {
        let mut relay = self.open(from, order, |_| {}).await?;
        let wanted = |now: &Snapshot| now.volumes.get(&self.key.volume).and_then(|volume| volume.replication);
        while let Some(replication) = wanted(&self.now()) {
            // The holder captures the volume after this, so the copy is at least so new.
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
            self.trouble((took.0 * 2 > replication.freshness().0).then(slow));
            tokio::select! {
                () = sleep(taken.after(Span(replication.freshness().0 / ROUNDS)).since(clock::now()).duration()) => {}
                () = self.until(|now| wanted(now) != Some(replication)) => {}
            }
        }
        Ok(())
    }
}
