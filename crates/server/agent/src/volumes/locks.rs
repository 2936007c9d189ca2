//! Exclusive access to a volume: a lock against other operations, and a guard that freezes or stops the pods that write to it.
//! All functions block.

use crate::{
    engine::{context::AgentContext, state::State},
    pod::hold::Hold,
    volumes::gate::Block,
};
use model::{Error, InstanceId, Kind};
use std::{collections::BTreeSet, io, sync::Arc, time::Duration};

/// How long to wait for another operation on a volume, or for a pod to stop after its grace period.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// How often a wait rechecks its condition.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Blocks until `condition` holds. After `timeout`, it fails with a conflict error that has `message`.
pub fn wait_until(
    ctx: &AgentContext,
    timeout: Duration,
    message: &str,
    mut condition: impl FnMut(&mut State) -> bool,
) -> io::Result<()> {
    let began = base::env::instant();
    while !condition(&mut ctx.lock()) {
        if began.elapsed() > timeout {
            return Err(io::Error::other(Error::conflict(message)));
        }
        base::supervise::block_for(POLL_INTERVAL);
    }
    Ok(())
}

/// An exclusive lock on a volume or on one of its data directories, such as an incoming copy. To avoid deadlock, lock a directory
/// before its volume.
pub struct VolumeLock<'a>(&'a AgentContext, String);

impl<'a> VolumeLock<'a> {
    pub fn volume(ctx: &'a AgentContext, name: &str) -> io::Result<Self> {
        Self::with_timeout(ctx, name, "", WAIT_TIMEOUT)
    }

    pub fn tree(ctx: &'a AgentContext, name: &str, tree: &str) -> io::Result<Self> {
        Self::with_timeout(ctx, name, tree, WAIT_TIMEOUT)
    }

    pub fn with_timeout(ctx: &'a AgentContext, name: &str, tree: &str, timeout: Duration) -> io::Result<Self> {
        let (key, busy) = (format!("{name}/{tree}"), format!("volume {name} is busy with a snapshot or a copy: try again later"));
        wait_until(ctx, timeout, &busy, |state| state.gate.claims.insert(key.clone()))?;
        Ok(Self(ctx, key))
    }
}

impl Drop for VolumeLock<'_> {
    fn drop(&mut self) {
        self.0.lock().gate.claims.remove(&self.1);
    }
}

/// Returns the pods that mount a volume, including those that are being removed.
pub fn pods_using(state: &State, name: &str) -> Vec<InstanceId> {
    let is_told = |id| state.desired(id).is_some_and(|told| told.template.volumes().any(|own| own == name));
    state.pods.iter().filter(|(id, pod)| is_told(**id) || pod.record.volumes.contains(name)).map(|(id, _)| *id).collect()
}

/// Whether no process has the volume mounted.
pub fn is_idle(state: &State, name: &str) -> bool {
    pods_using(state, name).iter().filter_map(|id| state.pods.get(id)).all(|pod| !pod.is_up() && !pod.acting)
}

/// Waits until all pods that mount a volume have stopped. The caller must already have caused them to stop.
pub fn wait_until_stopped(ctx: &AgentContext, name: &str) -> io::Result<()> {
    let grace = ctx.lock().pods.values().map(|pod| pod.record.grace).max().unwrap_or_default();
    wait_until(ctx, grace.duration() + WAIT_TIMEOUT, &format!("the containers of volume {name} do not stop"), |state| {
        is_idle(state, name)
    })
}

/// A guard that keeps pods from writing to a set of locked volumes until it is dropped.
pub struct Quiesced<'a> {
    ctx: &'a Arc<AgentContext>,
    names: BTreeSet<String>,
    holds: Vec<Hold>,
}

impl<'a> Quiesced<'a> {
    fn new(ctx: &'a Arc<AgentContext>, names: BTreeSet<String>, block: Block) -> Self {
        names.iter().for_each(|name| ctx.lock().gate.volume_mut(name).block = Some(block));
        Self { ctx, names, holds: Vec::new() }
    }

    /// Freezes the pods that mount these volumes, and blocks new starts.
    pub fn freeze(ctx: &'a Arc<AgentContext>, names: BTreeSet<String>) -> io::Result<Self> {
        let mut quiet = Self::new(ctx, names, Block::Start);
        let pods: BTreeSet<InstanceId> = quiet.names.iter().flat_map(|name| pods_using(&ctx.lock(), name)).collect();
        for id in pods {
            match Hold::acquire(ctx, id) {
                Err(error) if error.kind == Kind::NotFound => {}
                hold => quiet.holds.push(hold.map_err(io::Error::other)?),
            }
        }
        quiet.holds.iter_mut().try_for_each(Hold::freeze).map_err(io::Error::other)?;
        Ok(quiet)
    }

    /// Stops the pods that mount these volumes. They restart when the guard is dropped.
    pub fn stop(ctx: &'a Arc<AgentContext>, names: BTreeSet<String>) -> io::Result<Self> {
        let quiet = Self::new(ctx, names, Block::Run);
        ctx.wake_all_workers();
        quiet.names.iter().try_for_each(|name| wait_until_stopped(ctx, name))?;
        Ok(quiet)
    }
}

impl Drop for Quiesced<'_> {
    fn drop(&mut self) {
        self.holds.clear();
        self.names.iter().for_each(|name| self.ctx.lock().gate.volume_mut(name).block = None);
        self.ctx.wake_all_workers();
    }
}
