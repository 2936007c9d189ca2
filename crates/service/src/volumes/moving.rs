//! Moves a group of volumes to another server. One commit reassigns the volumes and the containers that mount them. Until then
//! the source server holds the volumes, and its containers restart after any failure.

use super::Task;
use crate::{
    admit::volume::moves,
    clock,
    http::write::change,
    proxy,
    reconcile::image_replication,
    volumes::{self, inspect, moves_with},
};
use api::{
    ClusterState, Error, Kind, Name, Result,
    cluster::transfer::{InstanceFiles, TransferProgress},
    path,
    volume::{
        Move, Volume,
        agent_request::{Epochs, Snapshots, SyncPayload, SyncRequest},
    },
};
use axum::http::Method;
use plan::{ImageCopy, storage::volume::Group};
use std::time::Duration;

/// The timeout for a cleanup request to a server.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(60);

/// One attempt to move a group of volumes.
struct Attempt<'a> {
    task: &'a Task,
    lead: &'a Volume,
    from: &'a Name,
    moving: &'a Move,
    epochs: Epochs,
    containers: Vec<InstanceFiles>,
    pause: u64,
}

impl Task {
    /// Runs the move. An unreachable server interrupts it, and it is retried; any other error aborts it.
    pub(super) async fn run_move(&self, lead: &Volume) -> Result<()> {
        let (Some(from), Some(moving), state) = (&lead.holder, &lead.moving, self.cluster_state()) else { return Ok(()) };
        let epochs: Epochs =
            state.volumes.values().filter(|one| moves_with(one, lead)).map(|one| (one.name.clone(), one.epoch)).collect();
        let containers = moves::containers(&state, &epochs.keys().cloned().collect());
        let attempt = Attempt { task: self, lead, from, moving, epochs, containers, pause: self.control.leader.generation() };
        attempt.set_pause(None).await?;
        let outcome = Box::pin(attempt.run()).await;
        attempt.set_progress(None);
        match outcome {
            Err(error) if error.kind == Kind::Unreachable => attempt.set_pause(None).await.and(Err(error)),
            Err(error) => {
                volumes::abort_move(&self.control, lead, &error).await?;
                attempt.discard().await;
                Ok(())
            }
            Ok(()) => Ok(()),
        }
    }
}

impl Attempt<'_> {
    async fn run(&self) -> Result<()> {
        let (control, to) = (&self.task.control, &self.moving.to);
        let carried = self.task.run_while_reachable([self.from, to], Box::pin(self.copy())).await?;
        let switch = change(control, false, |cached| {
            let paused = self.task.volume_if_needed(&cached.state).and_then(|lead| lead.moving.as_ref()?.pause);
            paused.filter(|pause| *pause == self.pause).ok_or_else(|| Error::conflict("the move was cancelled"))?;
            volumes::diff_decision(control, cached, &self.state_after_move(&cached.state)?)
        });
        switch.await?;
        self.epochs.keys().for_each(|name| volumes::record_event(control, name, format!("moved from {} to {to}", self.from)));
        // Ask the target's agent to make each stopped container the owner of its received files now. The agent rejects this for
        // the other containers, which is harmless.
        for files in &self.containers {
            self.notify_target(&format!("{}/{}/prepare", path::INSTANCES, files.id), files).await;
        }
        for order in carried {
            let _ = volumes::call_agent::<()>(control, self.from, "forget", &order).await;
        }
        Ok(())
    }

    /// Copies the volumes, their snapshots and the images to the target. Returns the snapshots that the target now has too.
    async fn copy(&self) -> Result<Vec<Snapshots>> {
        let mut carried = Vec::new();
        for (name, epoch) in &self.epochs {
            carried.extend(Box::pin(self.copy_snapshots(name, *epoch)).await?);
        }
        Box::pin(self.copy_images()).await?;
        let cargo = SyncPayload::Move { pause: self.pause, containers: self.containers.clone() };
        let order = SyncRequest { volumes: self.epochs.clone(), to: self.moving.to.clone(), cargo };
        let mut relay = self.task.open(self.from, &order, |progress| self.set_progress(Some(progress))).await?;
        relay.converge(self.moving.bandwidth).await?;
        self.state_after_move(&self.task.cluster_state())?;
        self.set_pause(Some(self.pause)).await?;
        relay.finish().await.map(|()| carried)
    }

    /// Copies a volume's snapshots, oldest first and each on top of the previous one. Only their differences are sent, and they
    /// share blocks on the target as well.
    async fn copy_snapshots(&self, name: &str, epoch: u64) -> Result<Vec<Snapshots>> {
        let (control, to, mut carried) = (&self.task.control, &self.moving.to, Vec::new());
        let there = inspect(control, to, name).await?;
        for snapshot in inspect(control, self.from, name).await?.snapshots {
            let forget = Snapshots { volumes: [name.to_owned()].into(), name: snapshot.name.clone(), expire: None };
            match there.snapshots.iter().chain(&there.arrived).find(|other| other.name == snapshot.name) {
                Some(other) if *other != snapshot => continue,
                Some(_) => {}
                None if snapshot.name.starts_with("moved-") => continue,
                None => {
                    let order = SyncRequest {
                        volumes: [(name.to_owned(), epoch)].into(),
                        to: to.clone(),
                        cargo: SyncPayload::Snapshot(snapshot),
                    };
                    self.task
                        .open(self.from, &order, |progress| self.set_progress(Some(progress)))
                        .await?
                        .round(true, self.moving.bandwidth)
                        .await?;
                }
            }
            carried.push(forget);
        }
        Ok(carried)
    }

    async fn copy_images(&self) -> Result<()> {
        let (state, server) = (self.task.cluster_state(), &self.moving.to);
        let is_missing = |digest: &String| state.reports.get(server).is_none_or(|report| !report.images.contains(digest));
        let templates = self.epochs.keys().flat_map(|name| plan::storage::volume::mounting(&state, name));
        let images: Vec<_> = templates.flat_map(|(_, template)| &template.containers).map(|one| one.image.clone()).collect();
        for image in images {
            let Some(digest) = image.digest.filter(is_missing) else { continue };
            let copy = ImageCopy { image: image.name, digest, server: server.clone() };
            image_replication::copy_image(&self.task.control, &state, &copy)
                .await
                .map_err(|error| Error { kind: Kind::Unreachable, ..error })?;
        }
        Ok(())
    }

    fn state_after_move(&self, state: &ClusterState) -> Result<ClusterState> {
        let (group, to): (Group, _) = (self.epochs.keys().cloned().collect(), &self.moving.to);
        if let Some(other) =
            group.iter().flat_map(|name| plan::storage::volume::group(state, name)).find(|name| !group.contains(name))
        {
            return Err(Error::conflict(format!("a new container mounts it together with volume {other}: move it again")));
        }
        let again = |error: Error| Error { kind: Kind::Unreachable, ..error };
        if !moves::containers(state, &group).iter().all(|files| self.containers.contains(files)) {
            return Err(again(Error::conflict("a new container mounts it, so the move begins again")));
        }
        crate::admit::container::check_server_alive(state, to).map_err(again)?;
        moves::state_after_move(state, &group, to, clock::now())
    }

    async fn set_pause(&self, pause: Option<u64>) -> Result<()> {
        let set = |_: &ClusterState, volume: &mut Volume| volume.moving.iter_mut().for_each(|moving| moving.pause = pause);
        volumes::update_matching(&self.task.control, |volume| moves_with(volume, self.lead), set).await.map(drop)
    }

    fn set_progress(&self, progress: Option<TransferProgress>) {
        self.epochs.keys().for_each(|name| self.task.control.volumes.with_entry(name, |notes| notes.progress = progress));
    }

    /// Removes the containers' files from the target, unless a new move is already copying them there.
    async fn discard(&self) {
        for files in &self.containers {
            if self
                .task
                .cluster_state()
                .volumes
                .get(&self.lead.name)
                .is_none_or(|now| now.moving.is_none() && now.epoch == self.lead.epoch)
            {
                self.notify_target(&format!("{}:discard", path::TRANSFERS), files).await;
            }
        }
    }

    async fn notify_target(&self, path: &str, files: &InstanceFiles) {
        if let Ok(agent) = proxy::agent(&self.task.control, &self.task.cluster_state(), &self.moving.to) {
            let outcome = agent.with_timeout(CLEANUP_TIMEOUT).send::<_, ()>(Method::POST, path, files).await;
            tracing::debug!(?outcome, path, "after the move of a volume");
        }
    }
}
