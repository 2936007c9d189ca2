//! This server's side of moving or copying a container. The manager decides everything, and may repeat each call.

use super::{Instance, Shared, trees};
use crate::{exec, hold::Hold, inner::Inner, staging::Staging, volumes};
use api::{Error, InstanceId, Result, spec::Power, transfer::InstanceFiles};
use axum::{Json, extract::State, response::Response};
use base::supervise::Scope;
use http::request::Parts;
use std::{io, path::PathBuf, sync::Arc, time::Duration};
use treesync::Trees;
use wire::server::{ApiError, Body};

/// How much longer than its grace period a source may take to stop.
const STOP_SLACK: Duration = Duration::from_secs(30);
/// Time between two looks at it.
const LOOK: Duration = Duration::from_millis(5);

/// `POST /v1/transfers:send`
pub async fn send(State(inner): Shared, parts: Parts, Body(files): Body<InstanceFiles>) -> Result<Response, ApiError> {
    check(&files)?;
    if !inner.knows(files.id, super::TOLD).await {
        return Err(exec::absent(files.id).into());
    }
    let trees = trees_of(&inner, &files, |volume| [inner.volumes.join(volume), volumes::snapshots_of(&inner, volume)])?;
    Ok(trees::send(&inner.scope.clone(), parts, trees, move || quiet(&inner, &files).map_err(io::Error::other)))
}

/// `POST /v1/transfers:receive`. Writable layers and logs go straight to their place: runtimes ignore them until the instance is made.
pub async fn receive(State(inner): Shared, parts: Parts, Body(files): Body<InstanceFiles>) -> Result<Response, ApiError> {
    let staging = withdrawn(&inner, &files).await?;
    let trees = trees_of(&inner, &files, |volume| [staging.data(volume), staging.snapshots(volume)])?;
    Ok(trees::receive(&inner.scope.clone(), parts, trees, move || {
        files.volumes.values().try_for_each(|volume| staging.publish(volume))?;
        volumes::report(&inner);
        Ok(())
    }))
}

/// `POST /v1/instances/{id}/prepare`: makes an instance that is not started the owner of the files that arrived for it.
pub async fn prepare(State(inner): Shared, Instance(id): Instance) -> Result<Json<()>, ApiError> {
    Ok(Json(Scope::blocking(move || crate::prepare::files(&inner, id)).await.map_err(Error::failed)??))
}

/// `POST /v1/transfers:keep`: the transfer has succeeded.
pub async fn keep(State(inner): Shared, Body(files): Body<InstanceFiles>) -> Result<Json<()>, ApiError> {
    check(&files)?;
    let staging = Staging::lock(&inner.volumes, files.id).await?;
    for volume in files.volumes.values() {
        volumes::adopt_snapshots(&inner, volume, &staging.snapshots(volume))?;
    }
    Ok(Json(staging.remove().map_err(not_removed)?))
}

/// `POST /v1/transfers:discard`: removes everything that has arrived.
pub async fn discard(State(inner): Shared, Body(files): Body<InstanceFiles>) -> Result<Json<()>, ApiError> {
    let staging = withdrawn(&inner, &files).await?;
    let runtime = files.containers.first().and_then(|(_, kind)| inner.runtime(*kind));
    let removed = Scope::blocking(move || {
        runtime.map_or(Ok(()), |runtime| runtime.remove(files.id)).map_err(|error| Error::failed(error.message))?;
        staging.remove().map_err(not_removed)
    });
    Ok(Json(removed.await.map_err(Error::failed)??))
}

fn not_removed(error: io::Error) -> Error {
    Error::failed(format!("cannot remove the files of a transfer: {error}"))
}

fn check(files: &InstanceFiles) -> Result<()> {
    let wrong = files.volumes.values().find(|volume| !api::validate::is_volume(volume));
    wrong.map_or(Ok(()), |volume| Err(Error::usage(format!("{volume:?} is not a volume's name"))))
}

/// Locks the staging directory, and takes back what an earlier session has published, unless another container mounts it by now.
async fn withdrawn(inner: &Inner, files: &InstanceFiles) -> Result<Staging> {
    check(files)?;
    let staging = Staging::lock(&inner.volumes, files.id).await?;
    let told = inner.lock().told.clone();
    if told.as_ref().is_some_and(|told| told.pods.contains_key(&files.id)) {
        return Err(Error::conflict(format!("instance {} uses these files", files.id)));
    }
    let mounted: Vec<&str> =
        told.iter().flat_map(|told| told.templates.values()).flat_map(|template| template.volumes()).collect();
    let mut unused = files.volumes.values().filter(|volume| !mounted.contains(&volume.as_str()));
    unused.try_for_each(|volume| staging.withdraw(volume)).map_err(not_removed)?;
    volumes::report(inner);
    Ok(staging)
}

fn trees_of(inner: &Inner, files: &InstanceFiles, places: impl Fn(&str) -> [PathBuf; 2]) -> Result<Trees> {
    let mut trees = own_trees(inner, files)?;
    for (label, name) in &files.volumes {
        let [data, snapshots] = places(name);
        trees.insert(format!("volume {label}"), data);
        trees.extend(files.moves.then(|| (format!("snapshots of {label}"), snapshots)));
    }
    Ok(trees)
}

/// The files of an instance without its volumes.
pub fn own_trees(inner: &Inner, files: &InstanceFiles) -> Result<Trees> {
    let mut trees = Trees::new();
    for (container, kind) in &files.containers {
        let runtime = inner.runtime(*kind).ok_or_else(|| Error::failed(crate::action::unavailable(inner, *kind).message))?;
        let own = runtime.own_files(files.id, container).into_iter();
        trees.extend(own.map(|(label, path)| (format!("{label} of {container}"), path)));
    }
    trees.extend(files.moves.then(|| ("logs".to_owned(), inner.drivers.inspect.log_directory(files.id))));
    Ok(trees)
}

/// Makes sure that the instance writes nothing until the result is dropped.
fn quiet(inner: &Arc<Inner>, files: &InstanceFiles) -> Result<Hold> {
    if files.moves {
        await_stop(inner, files.id)?;
        // After a power cut, an older assignment would start it again. A failing disk is no reason to keep the container on it.
        if let Err(error) = inner.ledger.flush() {
            tracing::warn!(%error, "the order to stop is not on disk");
        }
    }
    let mut hold = Hold::take(inner, files.id)?;
    hold.still()?;
    Ok(hold)
}

/// Waits until the instance is stopped and stays so. A report cannot prove that: it may be older than the order.
fn await_stop(inner: &Inner, id: InstanceId) -> Result<()> {
    let began = base::env::instant();
    loop {
        let state = inner.lock();
        let (told, pod) = state.told(id).zip(state.pods.get(&id)).ok_or_else(|| exec::absent(id))?;
        if told.pod.power == Power::Off && !pod.is_up() && !pod.acting {
            return Ok(());
        }
        if began.elapsed() > told.grace().duration() + STOP_SLACK {
            return Err(Error::failed(format!("{} does not stop", told.pod.display)));
        }
        drop(state);
        std::thread::sleep(LOOK);
    }
}
