//! Makes the files of each volume agree with this server's role in it.
//!
//! *Invariant:* data that pods have written is never deleted here. It becomes a snapshot. A volume that the assignment does not name
//! is left as it is.

use super::{
    disk::{self, ARRIVED, COMPLETE, COPY, Disk, HELD, INCOMING, OUTGOING, REPLACED_KEPT, SNAPSHOTS, UNUSED, failed},
    quiet::{self, Claim},
    snapshots,
};
use crate::inner::Inner;
use api::{
    Span,
    volume::{AssignedVolume, Role},
};
use base::supervise::Scope;
use driver::volume::STORE;
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use std::{collections::BTreeSet, fs, io, sync::Arc, time::Duration};

/// Pause after a role could not be taken.
const RETRY: Span = Span::seconds(2);
/// Pause after a scheduled snapshot has failed. Each try may copy the whole volume.
const RETRY_SNAPSHOT: Span = Span::seconds(300);
/// The longest pause. Snapshots expire by the wall clock, which may be set.
const PERIOD: Span = Span::seconds(3_600);

/// Looks after each volume by itself, so that a slow one holds up no other.
pub async fn run(inner: Arc<Inner>) -> Result<(), String> {
    let (mut wakes, mut kept, mut tasks) = (inner.storage.listen(), BTreeSet::new(), FuturesUnordered::new());
    loop {
        let store = inner.volumes.join(STORE);
        let mut names = Scope::blocking(move || super::names(&store)).await?;
        names.extend(inner.lock().told.iter().flat_map(|told| told.volumes.keys().cloned()));
        for name in names {
            if kept.insert(name.clone()) {
                tasks.push(keep(Arc::clone(&inner), name));
            }
        }
        tokio::select! {
            changed = wakes.changed() => changed.map_err(|error| error.to_string())?,
            Some(name) = tasks.next() => drop(kept.remove(&name?)),
        }
    }
}

/// Returns the volume's name when nothing is left of it.
async fn keep(inner: Arc<Inner>, name: String) -> Result<String, String> {
    let mut wakes = inner.storage.listen();
    loop {
        let (own, volume) = (Arc::clone(&inner), name.clone());
        let Some(pause) = Scope::blocking(move || look(&own, &volume)).await? else { return Ok(name) };
        let _ = tokio::time::timeout(pause.min(PERIOD).duration(), wakes.changed()).await;
    }
}

fn look(inner: &Arc<Inner>, name: &str) -> Option<Span> {
    let told = inner.lock().volume(name).cloned();
    if told.is_none() && disk::plain(inner, name).home().symlink_metadata().is_err() {
        inner.lock().gate.volumes.remove(name);
        return None;
    }
    let say = |error| failed(inner, name)(error).message;
    let outcome = told.as_ref().map_or(Ok(None), |told| settle(inner, name, told)).map_err(say);
    let mut state = inner.lock();
    let known = state.gate.of(name);
    (known.settled, known.failure) = (told.clone().filter(|_| outcome == Ok(None)), outcome.clone().err());
    drop(state);
    inner.kick_all();
    inner.dirty.wake();
    if let Some(pause) = outcome.unwrap_or(Some(RETRY)).or(told.as_ref().is_some_and(|told| told.moving).then_some(PERIOD)) {
        return Some(pause);
    }
    let rotated =
        sweep(inner, name, told.as_ref()).and_then(|()| snapshots::rotate(inner, name, told.and_then(|told| told.schedule)));
    let rotated = rotated.map_err(say);
    inner.lock().gate.of(name).warning = rotated.clone().err();
    Some(rotated.map_or(RETRY_SNAPSHOT, |pause| pause.unwrap_or(PERIOD)))
}

/// Returns how long to wait if the role cannot be taken yet.
fn settle(inner: &Arc<Inner>, name: &str, told: &AssignedVolume) -> io::Result<Option<Span>> {
    let (now, mut state) = (base::env::boot_millis(), inner.lock());
    let known = state.gate.of(name);
    let promised = told.lease.and_then(|lease| known.promise(now, lease).left(now));
    known.settled.take_if(|settled| (settled.role, settled.epoch) != (told.role, told.epoch));
    drop(state);
    if matches!(told.role, Role::Pending | Role::Shared) {
        return Ok(None);
    }
    let disk = Disk::new(inner, name, told.storage.clone())?;
    match (told.role, disk.note::<u64>(HELD)?) {
        (Role::Holder, Some(held)) if held == told.epoch => disk.driver.attach(&disk.site).and_then(|()| disk.link())?,
        (Role::Holder, _) if told.failed_over && promised.is_some() => return Ok(promised),
        (Role::Holder, _) => promote(inner, &disk, told)?,
        (_, Some(held)) if held > told.epoch => return Err(io::Error::other("its data here is newer than the cluster's record")),
        _ => demote(inner, &disk, told)?,
    }
    Ok(None)
}

/// Makes the complete copy the data. Without a copy, the data must be in place.
fn promote(inner: &Inner, disk: &Disk, told: &AssignedVolume) -> io::Result<()> {
    let name = &disk.site.name;
    let _claims = (Claim::tree(inner, name, INCOMING)?, Claim::volume(inner, name)?);
    disk.driver.attach(&disk.site)?;
    if let Some(copy) = disk.complete()? {
        // After a power cut, an older assignment would let this server make promises to the former holder.
        super::flush_assignment(inner)?;
        if disk.site.live().try_exists()? {
            disk.set_aside(&disk.dated("lost", None))?;
        }
        disk.set_note(UNUSED, &())?;
        disk::rename(&copy, &disk.site.live())?;
    }
    disk.link()?;
    disk.provide()?;
    for snapshot in disk.list(ARRIVED) {
        adopt(disk, &snapshot)?;
    }
    disk.clear_note(COMPLETE)?;
    disk.set_note(HELD, &told.epoch)?;
    super::report(inner);
    Ok(())
}

/// The manager has made sure that a snapshot of the same name is the same snapshot.
fn adopt(disk: &Disk, snapshot: &api::volume::VolumeSnapshot) -> io::Result<()> {
    let [from, to] = [ARRIVED, SNAPSHOTS].map(|folder| disk.tree(folder).join(&snapshot.name));
    fs::create_dir_all(disk.tree(SNAPSHOTS))?;
    if to.try_exists()? { Ok(()) } else { disk::rename(&from, &to) }
}

fn demote(inner: &Inner, disk: &Disk, told: &AssignedVolume) -> io::Result<()> {
    let name = &disk.site.name;
    let _claim = Claim::volume(inner, name)?;
    let has_data = Disk::open(inner, name)?.site.live().try_exists()?;
    if told.role != Role::Former || has_data && !disk.site.home().try_exists()? {
        disk.provide()?;
    }
    if has_data {
        quiet::stopped(inner, name)?;
        super::flush_assignment(inner)?;
        disk.set_aside(&if told.moved_away { disk.dated("moved", Some(REPLACED_KEPT)) } else { disk.dated("lost", None) })?;
        super::report(inner);
    }
    Ok(())
}

/// Removes the trees that the role does not need, and what a crash has left.
fn sweep(inner: &Inner, name: &str, told: Option<&AssignedVolume>) -> io::Result<()> {
    let disk = Disk::open(inner, name)?;
    if let Ok(_claim) = Claim::within(inner, name, "", Duration::ZERO) {
        disk.clear_work()?;
    }
    let Some(told) = told.filter(|told| matches!(told.role, Role::Holder | Role::Copy | Role::Former)) else { return Ok(()) };
    let is_needed = |tree: &String| match tree.strip_prefix(OUTGOING) {
        Some(server) => told.role == Role::Holder && told.copies.contains(server),
        None => told.role == Role::Copy || ![INCOMING, COPY].contains(&tree.as_str()),
    };
    for tree in super::names(&disk.site.trees()).into_iter().filter(|tree| !is_needed(tree)) {
        let _claim = Claim::tree(inner, name, if tree == COPY { INCOMING } else { &tree })?;
        if told.role != Role::Copy {
            disk.clear_note(COMPLETE)?;
        }
        disk.driver.remove_tree(&disk.tree(&tree))?;
    }
    for snapshot in disk.list(ARRIVED) {
        Claim::volume(inner, name).and_then(|_claim| disk.forget(ARRIVED, &snapshot.name))?;
    }
    if told.role == Role::Former {
        let _claim = Claim::volume(inner, name)?;
        if super::names(&disk.tree(SNAPSHOTS)).is_empty() && !disk.site.live().try_exists()? {
            disk.driver.destroy(&disk.site)?;
        }
    }
    Ok(())
}
