//! The sending and receiving sides of a session that transfers volumes to another server. All functions block.
//!
//! Changes are sent in repeated passes, called rounds, each of which updates the receiver's `incoming` directory in place.
//! Beforehand, the last complete state is copied to the `copy` directory. One of the two is therefore always complete, and a
//! metadata file records which.

use super::{
    locks::{self, Quiesced, VolumeLock, WAIT_TIMEOUT},
    store::{self, ARRIVED, COMPLETE_COPY_NOTE, COPY, INCOMING, OUTGOING, SNAPSHOTS, VolumeStore},
    streams::Streams,
};
use crate::{
    engine::{context::AgentContext, state::State},
    volumes::gate,
};
use driver::volume::Copier;
use model::volume::{
    AssignedVolume, Driver, Role,
    agent_request::{SyncPayload, SyncRequest},
};
use std::{
    io::{self, Read, Write},
    path::PathBuf,
    sync::Arc,
};
use treesync::{Receiver, Sender, Trees, frame::Signal, stream};

/// One side of a volume transfer between two servers.
pub struct Session<'a> {
    pub ctx: &'a Arc<AgentContext>,
    pub order: &'a SyncRequest,
    /// The directories of the containers that move together with the volumes.
    pub trees: Trees,
}

impl Session<'_> {
    /// Waits until every volume of the transfer has been reconciled with its assignment and satisfies `condition`. Fails if a
    /// volume has an error, or has a newer epoch because another server has taken it over.
    fn wait_until_ready(&self, condition: impl Fn(&State, &str, &AssignedVolume) -> bool) -> io::Result<()> {
        for (name, epoch) in &self.order.volumes {
            let mut failure = None;
            locks::wait_until(self.ctx, WAIT_TIMEOUT, &format!("volume {name} is not ready"), |state| {
                let Some((known, told)) = state.gate.volumes.get(name).zip(state.volume(name)) else { return false };
                let is_over = told.epoch > *epoch || told.role == Role::Pending;
                failure = known.failure.clone().or(is_over.then(|| format!("volume {name} has changed meanwhile")));
                let is_settled =
                    known.applied.as_ref().is_some_and(|settled| (settled.role, settled.epoch) == (told.role, *epoch));
                failure.is_some() || is_settled && condition(state, name, told)
            })?;
            failure.map_or(Ok(()), |why| Err(io::Error::other(why)))?;
        }
        Ok(())
    }

    fn open_volumes(&self) -> io::Result<Vec<VolumeStore>> {
        self.order.volumes.keys().map(|name| VolumeStore::open(self.ctx, name)).collect()
    }

    fn lock_trees(&self, tree: &str) -> io::Result<Vec<VolumeLock<'_>>> {
        self.order.volumes.keys().map(|name| VolumeLock::tree(self.ctx, name, tree)).collect()
    }

    fn trees(&self, disks: &[VolumeStore], tree: impl Fn(&VolumeStore) -> io::Result<PathBuf>) -> io::Result<Trees> {
        let volumes = disks.iter().map(|disk| Ok((format!("volume {}", disk.location.name), tree(disk)?)));
        volumes.chain(self.trees.clone().into_iter().map(Ok)).collect()
    }

    /// Runs the sending side of the transfer, on the server that holds the volumes' live data.
    pub fn send(&self, from: &mut dyn Read, to: &mut dyn Write) -> io::Result<()> {
        self.wait_until_ready(|_, _, told| told.role == Role::Holder)?;
        let disks = self.open_volumes()?;
        let source = |disk: &VolumeStore| {
            if let SyncPayload::Snapshot(one) = &self.order.cargo { disk.snapshot(&one.name) } else { disk.live() }
        };
        if self.order.cargo == SyncPayload::Copy {
            // On an error, reconcile the volumes, so that this server gives up the lease of any volume whose data is gone.
            return self.send_copies(&disks, from, to).inspect_err(|_| self.ctx.storage.wake());
        }
        let mut sender = Sender::new(self.trees(&disks, source)?, from)?;
        while !wait_for_round(from)? {
            sender.round(to, false)?;
        }
        let _claims = self.lock_trees("")?;
        if let SyncPayload::Move { pause, .. } = self.order.cargo {
            self.wait_until_ready(|_, _, told| told.pause == Some(pause))?;
            // Flush the assignment, or after a power cut an older one would restart the pods.
            super::flush_assignment(self.ctx)?;
            self.order.volumes.keys().try_for_each(|name| locks::wait_until_stopped(self.ctx, name))?;
        }
        self.trees(&disks, source)?;
        sender.round(to, true)
    }

    /// Replicates the volumes to a server that keeps a copy, sending the changes each time that server requests them. Pods are
    /// frozen only while a local copy is captured, so they never wait for the network.
    fn send_copies(&self, disks: &[VolumeStore], from: &mut dyn Read, to: &mut dyn Write) -> io::Result<()> {
        // The target server can take over as soon as its copy is complete. By then every writing pod must run under the volume's
        // lease. Renewing the lease without the manager must also need the target's consent, even after a power cut.
        self.wait_until_ready(|state, name, told| told.copies.contains(&self.order.to) && is_fenced(state, name, told))?;
        super::flush_assignment(self.ctx)?;
        let outgoing = format!("{OUTGOING}{}", self.order.to);
        let _claims = self.lock_trees(&outgoing)?;
        let copiers = disks.iter().map(|disk| disk.driver.copier(&disk.live()?, &disk.tree(&outgoing)));
        let mut copiers = copiers.collect::<io::Result<Vec<_>>>()?;
        let mut sender = Sender::new(self.trees(disks, |disk| Ok(disk.tree(&outgoing)))?, from)?;
        // The `dir` driver writes the outgoing trees with a local receiver.
        if self.trees.is_empty() && disks.iter().all(|disk| disk.driver.driver() == Driver::Dir) {
            sender.mark_source_as_received();
        }
        let mut streams = Streams::accept(disks, &self.order.to, &sender)?;
        loop {
            wait_for_round(from)?;
            let claims = self.lock_trees("")?;
            copiers.iter_mut().try_for_each(|copier| copier.prepare())?;
            let quiet = Quiesced::freeze(self.ctx, self.order.volumes.keys().cloned().collect())?;
            sender.set_snapshot_time(store::now().0);
            copiers.iter_mut().try_for_each(|copier| copier.capture())?;
            drop((quiet, claims));
            copiers.iter_mut().try_for_each(|copier| copier.flush())?;
            match &mut streams {
                Some(streams) => streams.send(&disks[0].tree(&outgoing), to)?,
                None => sender.round(to, false)?,
            }
        }
    }

    /// Runs the receiving side of the transfer.
    pub fn receive(&self, from: &mut dyn Read, to: &mut dyn Write) -> io::Result<()> {
        let role = if self.order.cargo == SyncPayload::Copy { Role::Copy } else { Role::Target };
        self.wait_until_ready(|_, _, told| told.role == role)?;
        let (_claims, disks) = (self.lock_trees(INCOMING)?, self.open_volumes()?);
        self.wait_until_ready(|_, _, told| told.role == role)?;
        let mut copiers: Vec<_> = disks.iter().map(|_| None).collect();
        let mut secure_all =
            || disks.iter().zip(&mut copiers).try_for_each(|(disk, copier)| preserve_complete_copy(disk, copier));
        secure_all()?;
        disks.iter().try_for_each(seed)?;
        let mut streams = if role == Role::Copy { Streams::offer(&disks, to)? } else { None };
        let mut receiver = Receiver::new(self.trees(&disks, |disk| Ok(disk.tree(INCOMING)))?, to)?;
        loop {
            let last = receive_round(&mut receiver, &mut streams, from)?;
            if last || role == Role::Copy {
                disks.iter().try_for_each(|disk| self.complete(disk))?;
            }
            Signal::End { last }.write(to)?;
            if last {
                return Ok(());
            }
            secure_all()?;
        }
    }

    fn complete(&self, disk: &VolumeStore) -> io::Result<()> {
        let name = &disk.location.name;
        // Fail if the directory is missing: the synchronisation removes it if the sender's data has vanished.
        disk.tree(INCOMING).metadata()?;
        if let SyncPayload::Snapshot(info) = &self.order.cargo {
            let (_claim, work) = (VolumeLock::volume(self.ctx, name)?, disk.scratch()?);
            return disk.copy(&disk.tree(INCOMING), &work.data).and_then(|()| work.save_as_snapshot(ARRIVED, info));
        }
        // Delay any takeover by one lease period, because the sending server may have renewed its write lease before this server
        // was assigned a copy.
        super::promises::extend(&mut self.ctx.lock(), name);
        disk.set_note(COMPLETE_COPY_NOTE, &INCOMING)
    }
}

/// Applies one round, and returns whether it was the last. The sender uses streams in all rounds of a session or in none.
fn receive_round(receiver: &mut Receiver, streams: &mut Option<Streams<'_>>, from: &mut dyn Read) -> io::Result<bool> {
    let (is_stream, mut from) = stream::detect(from)?;
    if let Some(declined) = streams.take_if(|_| !is_stream) {
        declined.keep_only(None)?;
    }
    match streams {
        Some(streams) => streams.receive(&mut from).map(|()| false),
        None => receiver.round(&mut from),
    }
}

/// Waits for the peer to request the next pass of changes. Returns whether it is the last pass.
fn wait_for_round(from: &mut dyn Read) -> io::Result<bool> {
    match Signal::read(from)? {
        Signal::Round { last } => Ok(last),
        other => Err(io::Error::other(format!("unexpected signal {other:?}"))),
    }
}

fn is_fenced(state: &State, name: &str, told: &AssignedVolume) -> bool {
    let Some(lease) = gate::lease_name(name, told) else { return false };
    let mut pods = locks::pods_using(state, name).into_iter().filter_map(|id| state.pods.get(&id));
    pods.all(|pod| pod.record.leases.contains(&lease) || !pod.is_up() && !pod.acting)
}

/// Copies the volume's complete data from the `incoming` directory to `copy`, so that the next pass of the transfer can modify
/// `incoming`.
fn preserve_complete_copy(disk: &VolumeStore, copier: &mut Option<Box<dyn Copier>>) -> io::Result<()> {
    match disk.complete_copy()? {
        None => return disk.clear_note(COMPLETE_COPY_NOTE),
        Some(tree) if tree == disk.tree(COPY) => return Ok(()),
        Some(_) => {}
    }
    let copier = match copier {
        Some(copier) => copier,
        None => copier.insert(disk.driver.copier(&disk.tree(INCOMING), &disk.tree(COPY))?),
    };
    copier.mark_source_as_received();
    copier.capture()?;
    copier.flush()?;
    disk.set_note(COMPLETE_COPY_NOTE, &COPY)
}

/// Creates the volume's `incoming` directory if it is missing, from the newest snapshot if there is one. A server that used to
/// hold the live data thus starts from its old data, and only the changes are sent.
fn seed(disk: &VolumeStore) -> io::Result<()> {
    match disk.list(SNAPSHOTS).last() {
        _ if disk.tree(INCOMING).try_exists()? => Ok(()),
        Some(newest) => disk.copy(&disk.snapshot(&newest.name)?, &disk.tree(INCOMING)),
        None => disk.driver.create_tree(&disk.tree(INCOMING)),
    }
}
