//! One attempt at a move. It copies the data while the containers run, stops them for the last changes, and reassigns the
//! volumes.

use super::MoveData;
use crate::storage::volumes::{Volumes, carried::required, records::stage_state, snapshots::snapshot_order, volume_ref};
use admit::volume::moves;
use api::{
    ClusterState, Error, Kind, Result,
    cluster::{
        event::EventReason,
        transfer::{InstanceFiles, TransferProgress},
    },
    operation::OperationProgress,
    volume::agent_request::{Snapshots, SyncPayload, SyncRequest},
};
use cluster::clock;
use operation::Context;
use plan::ImageCopy;

struct Attempt<'a> {
    volumes: &'a Volumes,
    ctx: &'a Context<MoveData>,
    data: MoveData,
    containers: Vec<InstanceFiles>,
    /// The number of this attempt, for which the source's agent stops the containers.
    pause: u64,
}

/// Runs an attempt that moves these standalone containers with the volumes. After an error of the kind `Unreachable`, another
/// attempt may succeed.
pub async fn run(volumes: &Volumes, ctx: &Context<MoveData>, containers: Vec<InstanceFiles>) -> Result<()> {
    let attempt = Attempt { volumes, ctx, data: ctx.data()?, containers, pause: volumes.cluster.leader().generation() };
    let data = &attempt.data;
    ctx.progress(OperationProgress::message(format!("preparing {}", data.moving.to)));
    let carried = tokio::select! {
        biased;
        error = volumes.cluster.wait_for(|cached| data.check_under_way(&cached.state).err()) => Err(error),
        error = volumes.wait_until_lost([&data.from, &data.moving.to]) => Err(error),
        outcome = Box::pin(attempt.copy()) => outcome,
    }?;
    attempt.switch(&carried).await
}

impl Attempt<'_> {
    /// Copies the volumes, their snapshots and the images to the target. Returns the snapshots that the target now has too.
    async fn copy(&self) -> Result<Vec<Snapshots>> {
        let (data, mut carried) = (&self.data, Vec::new());
        for (name, epoch) in &data.epochs {
            carried.extend(Box::pin(self.copy_snapshots(name, *epoch)).await?);
        }
        Box::pin(self.copy_images()).await?;
        let cargo = SyncPayload::Move { pause: self.pause, containers: self.containers.clone() };
        let order = SyncRequest { volumes: data.epochs.clone(), to: data.moving.to.clone(), cargo };
        let mut relay = self.volumes.open_sync(&data.from, &order, |progress| self.show(progress)).await?;
        relay.converge(data.moving.bandwidth).await?;
        self.state_after_move(&self.volumes.cluster.state())?;
        self.ctx.transact(|txn, data| data.stage_pause(txn, Some(self.pause))).await?;
        self.ctx.progress(OperationProgress::message("stopped for the last changes"));
        relay.finish().await.map(|()| carried)
    }

    /// Copies a volume's snapshots, oldest first and each on top of the previous one. Only their differences are sent, and they
    /// share blocks on the target as well.
    async fn copy_snapshots(&self, name: &str, epoch: u64) -> Result<Vec<Snapshots>> {
        let (from, moving, mut carried) = (&self.data.from, &self.data.moving, Vec::new());
        let there = self.volumes.inspect(&moving.to, name).await?;
        for snapshot in self.volumes.inspect(from, name).await?.snapshots {
            let forget = snapshot_order(name, &snapshot.name);
            match there.snapshots.iter().chain(&there.arrived).find(|other| other.name == snapshot.name) {
                Some(other) if *other != snapshot => continue,
                Some(_) => {}
                None if snapshot.name.starts_with("moved-") => continue,
                None => {
                    let (volumes, cargo) = ([(name.to_owned(), epoch)].into(), SyncPayload::Snapshot(snapshot));
                    let order = SyncRequest { volumes, to: moving.to.clone(), cargo };
                    let mut relay = self.volumes.open_sync(from, &order, |progress| self.show(progress)).await?;
                    relay.round(true, moving.bandwidth).await?;
                }
            }
            carried.push(forget);
        }
        Ok(carried)
    }

    async fn copy_images(&self) -> Result<()> {
        let (state, server) = (self.volumes.cluster.state(), &self.data.moving.to);
        let is_missing = |digest: &String| state.reports.get(server).is_none_or(|report| !report.images.contains(digest));
        let templates = self.data.epochs.keys().flat_map(|name| plan::storage::volume::mounting(&state, name));
        let images: Vec<_> = templates.flat_map(|(_, template)| template.images()).cloned().collect();
        for image in images {
            let Some(digest) = image.digest.filter(is_missing) else { continue };
            let copy = ImageCopy { image: image.name, digest, server: server.clone() };
            self.volumes.images.copy_image(&state, &copy).await.map_err(retryable)?;
        }
        Ok(())
    }

    /// Reassigns the volumes and their containers, provided that the containers are still stopped for this attempt.
    async fn switch(&self, carried: &[Snapshots]) -> Result<()> {
        let switched = self.ctx.transact(|txn, data| {
            let state = txn.state();
            data.check_under_way(&state)?;
            let pause = state.volumes.get(&data.volume).and_then(|volume| volume.moving.as_ref()?.pause);
            pause.filter(|pause| *pause == self.pause).ok_or_else(|| Error::conflict("the move was cancelled"))?;
            stage_state(txn, &self.state_after_move(&state)?)?;
            for name in data.epochs.keys() {
                txn.event(volume_ref(name), EventReason::Moved, format!("moved from {} to {}", data.from, data.moving.to));
            }
            (data.is_switched, data.carried) = (true, carried.to_vec());
            Ok(())
        });
        switched.await
    }

    fn state_after_move(&self, state: &ClusterState) -> Result<ClusterState> {
        let (group, to) = (self.data.group(), &self.data.moving.to);
        if let Some(other) =
            group.iter().flat_map(|name| plan::storage::volume::group(state, name)).find(|name| !group.contains(name))
        {
            return Err(Error::conflict(format!("a new container mounts it together with volume {other}: move it again")));
        }
        if let Some(other) = required(state, &group, &self.data.from, to)?.difference(&group).next() {
            return Err(Error::conflict(format!("an instance that mounts it has the new volume {other}: move it again")));
        }
        if !moves::containers(state, &group).iter().all(|files| self.containers.contains(files)) {
            return Err(retryable(Error::conflict("a new container mounts it, so the move begins again")));
        }
        admit::container::check_server_alive(state, to).map_err(retryable)?;
        moves::state_after_move(state, &group, to, clock::now())
    }

    /// Shows the progress with the operation and with each volume.
    fn show(&self, progress: TransferProgress) {
        let message = format!("round {}", progress.round);
        self.ctx.progress(OperationProgress { message, done: Some(progress.done), total: Some(progress.total), blocked: false });
        self.set_volume_progress(Some(progress));
    }

    fn set_volume_progress(&self, progress: Option<TransferProgress>) {
        self.data.epochs.keys().for_each(|name| self.volumes.tracker.with_entry(name, |tracked| tracked.progress = progress));
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        self.set_volume_progress(None);
    }
}

/// Marks an error as one that interrupts the move without aborting it.
fn retryable(error: Error) -> Error {
    Error { kind: Kind::Unreachable, ..error }
}
