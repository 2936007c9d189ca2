//! Keeps others away from a volume: other work on it, and the pods that write to it. Everything here blocks.

use crate::{gate::Bar, hold::Hold, inner::Inner, state::State};
use api::{Error, InstanceId, Kind};
use std::{collections::BTreeSet, io, sync::Arc, time::Duration};

/// Longest wait for other work on a volume, and for a pod beyond its grace period.
pub const PATIENCE: Duration = Duration::from_secs(60);
/// Time between two looks.
const LOOK: Duration = Duration::from_millis(10);

/// Waits until something is so. `otherwise` is the sentence of the error.
pub fn until(inner: &Inner, patience: Duration, otherwise: &str, mut is_so: impl FnMut(&mut State) -> bool) -> io::Result<()> {
    let began = base::env::instant();
    while !is_so(&mut inner.lock()) {
        if began.elapsed() > patience {
            return Err(io::Error::other(Error::conflict(otherwise)));
        }
        std::thread::sleep(LOOK);
    }
    Ok(())
}

/// The right to change a volume, or one of its trees. A tree is claimed before its volume.
pub struct Claim<'a>(&'a Inner, String);

impl<'a> Claim<'a> {
    pub fn volume(inner: &'a Inner, name: &str) -> io::Result<Self> {
        Self::within(inner, name, "", PATIENCE)
    }

    pub fn tree(inner: &'a Inner, name: &str, tree: &str) -> io::Result<Self> {
        Self::within(inner, name, tree, PATIENCE)
    }

    pub fn within(inner: &'a Inner, name: &str, tree: &str, patience: Duration) -> io::Result<Self> {
        let (key, busy) = (format!("{name}/{tree}"), format!("volume {name} is busy with a snapshot or a copy: try again later"));
        until(inner, patience, &busy, |state| state.gate.claims.insert(key.clone()))?;
        Ok(Self(inner, key))
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.0.lock().gate.claims.remove(&self.1);
    }
}

/// The pods that mount a volume, including those that are being removed.
pub fn users(state: &State, name: &str) -> Vec<InstanceId> {
    let is_told = |id| state.told(id).is_some_and(|told| told.template.volumes().any(|own| own == name));
    state.pods.iter().filter(|(id, pod)| is_told(**id) || pod.record.volumes.contains(name)).map(|(id, _)| *id).collect()
}

/// Whether no process has the volume mounted.
pub fn is_idle(state: &State, name: &str) -> bool {
    users(state, name).iter().filter_map(|id| state.pods.get(id)).all(|pod| !pod.is_up() && !pod.acting)
}

/// Waits until the pods of a volume have stopped. The caller knows that they were told to.
pub fn stopped(inner: &Inner, name: &str) -> io::Result<()> {
    let grace = inner.lock().pods.values().map(|pod| pod.record.grace).max().unwrap_or_default();
    until(inner, grace.duration() + PATIENCE, &format!("the containers of volume {name} do not stop"), |state| {
        is_idle(state, name)
    })
}

/// Nothing writes to some claimed volumes until this is dropped.
pub struct Quiet<'a> {
    inner: &'a Arc<Inner>,
    names: BTreeSet<String>,
    holds: Vec<Hold>,
}

impl<'a> Quiet<'a> {
    fn new(inner: &'a Arc<Inner>, names: BTreeSet<String>, bar: Bar) -> Self {
        names.iter().for_each(|name| inner.lock().gate.of(name).bar = Some(bar));
        Self { inner, names, holds: Vec::new() }
    }

    /// Freezes their pods.
    pub fn freeze(inner: &'a Arc<Inner>, names: BTreeSet<String>) -> io::Result<Self> {
        let mut quiet = Self::new(inner, names, Bar::Start);
        let pods: BTreeSet<InstanceId> = quiet.names.iter().flat_map(|name| users(&inner.lock(), name)).collect();
        for id in pods {
            match Hold::take(inner, id) {
                Err(error) if error.kind == Kind::NotFound => {}
                hold => quiet.holds.push(hold.map_err(io::Error::other)?),
            }
        }
        quiet.holds.iter_mut().try_for_each(Hold::still).map_err(io::Error::other)?;
        Ok(quiet)
    }

    /// Stops their pods. They start again afterwards.
    pub fn stop(inner: &'a Arc<Inner>, names: BTreeSet<String>) -> io::Result<Self> {
        let quiet = Self::new(inner, names, Bar::Run);
        inner.kick_all();
        quiet.names.iter().try_for_each(|name| stopped(inner, name))?;
        Ok(quiet)
    }
}

impl Drop for Quiet<'_> {
    fn drop(&mut self) {
        self.holds.clear();
        self.names.iter().for_each(|name| self.inner.lock().gate.of(name).bar = None);
        self.inner.kick_all();
    }
}
