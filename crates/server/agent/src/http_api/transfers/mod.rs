//! The API handlers for this server's part in moving or copying a container. The manager makes all decisions and may repeat any
//! call.

pub mod tree_sync;

use super::{AppState, Instance};
use crate::{
    engine::context::AgentContext,
    pod::{exec, hold::Hold},
    volumes::{self, staging::Staging},
};
use axum::{extract::State, response::Response};
use base::supervise::Scope;
use http::request::Parts;
use model::{Error, InstanceId, Result, cluster::transfer::InstanceFiles, spec::Power};
use std::{io, path::PathBuf, sync::Arc, time::Duration};
use treesync::Trees;
use wire::server::{ApiError, Body, Json};

/// How much longer than its grace period the source instance may take to stop.
const STOP_SLACK: Duration = Duration::from_secs(30);
/// How often the source instance is polled while it stops.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Handles `POST /v1/transfers:send`: sends an instance's files and volumes.
pub async fn send(State(ctx): AppState, parts: Parts, Body(files): Body<InstanceFiles>) -> Result<Response, ApiError> {
    validate_volume_names(&files)?;
    if !ctx.wait_for_instance(files.id, super::ASSIGNMENT_TIMEOUT).await {
        return Err(exec::instance_not_found(files.id).into());
    }
    let trees = trees_with_volumes(&ctx, &files, |volume| [ctx.volumes.join(volume), volumes::snapshots_dir(&ctx, volume)])?;
    Ok(tree_sync::send(&ctx.scope.clone(), parts, trees, move || quiesce(&ctx, &files).map_err(io::Error::other)))
}

/// Handles `POST /v1/transfers:receive`. Writable layers and logs are written directly to their final paths, because runtimes
/// ignore them until the instance is created.
pub async fn receive(State(ctx): AppState, parts: Parts, Body(files): Body<InstanceFiles>) -> Result<Response, ApiError> {
    let staging = reset_staging(&ctx, &files).await?;
    let trees = trees_with_volumes(&ctx, &files, |volume| [staging.data(volume), staging.snapshots(volume)])?;
    Ok(tree_sync::receive(&ctx.scope.clone(), parts, trees, move || {
        files.volumes.values().try_for_each(|volume| staging.publish(volume))?;
        volumes::report(&ctx);
        Ok(())
    }))
}

/// Handles `POST /v1/instances/{id}/prepare`: makes an instance that has not started yet the owner of the files received for it.
pub async fn prepare(State(ctx): AppState, Instance(id): Instance) -> Result<Json<()>, ApiError> {
    Ok(Json(Scope::blocking(move || crate::files::unstarted_container::ensure_files(&ctx, id)).await.map_err(Error::failed)??))
}

/// Handles `POST /v1/transfers:keep`: completes a successful transfer. It moves the received snapshots into their volumes and
/// removes the staging directory.
pub async fn complete(State(ctx): AppState, Body(files): Body<InstanceFiles>) -> Result<Json<()>, ApiError> {
    validate_volume_names(&files)?;
    let staging = Staging::lock(&ctx.volumes, files.id).await?;
    for volume in files.volumes.values() {
        volumes::adopt_snapshots(&ctx, volume, &staging.snapshots(volume))?;
    }
    Ok(Json(staging.remove().map_err(removal_error)?))
}

/// Handles `POST /v1/transfers:discard`: removes everything that the transfer has received.
pub async fn discard(State(ctx): AppState, Body(files): Body<InstanceFiles>) -> Result<Json<()>, ApiError> {
    let staging = reset_staging(&ctx, &files).await?;
    let runtime = files.containers.first().and_then(|(_, kind)| ctx.runtime(*kind));
    let removed = Scope::blocking(move || {
        runtime.map_or(Ok(()), |runtime| runtime.remove(files.id)).map_err(|error| Error::failed(error.message))?;
        staging.remove().map_err(removal_error)
    });
    Ok(Json(removed.await.map_err(Error::failed)??))
}

fn removal_error(error: io::Error) -> Error {
    Error::failed(format!("cannot remove the files of a transfer: {error}"))
}

fn validate_volume_names(files: &InstanceFiles) -> Result<()> {
    let wrong = files.volumes.values().find(|volume| !model::spec::validate::is_volume_name(volume));
    wrong.map_or(Ok(()), |volume| Err(Error::usage(format!("{volume:?} is not a volume's name"))))
}

/// Locks the transfer's staging directory. Volumes that an earlier attempt of this transfer has put in place are moved back into
/// it, unless another container now mounts them.
async fn reset_staging(ctx: &AgentContext, files: &InstanceFiles) -> Result<Staging> {
    validate_volume_names(files)?;
    let staging = Staging::lock(&ctx.volumes, files.id).await?;
    let assignment = ctx.lock().assignment.clone();
    if assignment.as_ref().is_some_and(|assignment| assignment.pods.contains_key(&files.id)) {
        return Err(Error::conflict(format!("instance {} uses these files", files.id)));
    }
    let mounted: Vec<&str> =
        assignment.iter().flat_map(|assignment| assignment.templates.values()).flat_map(|template| template.volumes()).collect();
    let mut unused = files.volumes.values().filter(|volume| !mounted.contains(&volume.as_str()));
    unused.try_for_each(|volume| staging.withdraw(volume)).map_err(removal_error)?;
    volumes::report(ctx);
    Ok(staging)
}

fn trees_with_volumes(ctx: &AgentContext, files: &InstanceFiles, volume_paths: impl Fn(&str) -> [PathBuf; 2]) -> Result<Trees> {
    let mut trees = instance_trees(ctx, files)?;
    for (label, name) in &files.volumes {
        let [data, snapshots] = volume_paths(name);
        trees.insert(format!("volume {label}"), data);
        trees.extend(files.moves.then(|| (format!("snapshots of {label}"), snapshots)));
    }
    Ok(trees)
}

/// Returns the directory trees of an instance, excluding its volumes.
pub fn instance_trees(ctx: &AgentContext, files: &InstanceFiles) -> Result<Trees> {
    let mut trees = Trees::new();
    for (container, kind) in &files.containers {
        let runtime =
            ctx.runtime(*kind).ok_or_else(|| Error::failed(crate::pod::action::runtime_unavailable(ctx, *kind).message))?;
        let own = runtime.own_files(files.id, container).into_iter();
        trees.extend(own.map(|(label, path)| (format!("{label} of {container}"), path)));
    }
    trees.extend(files.moves.then(|| ("logs".to_owned(), ctx.drivers.inspect.log_directory(files.id))));
    Ok(trees)
}

/// Ensures that the instance writes nothing until the returned guard is dropped.
fn quiesce(ctx: &Arc<AgentContext>, files: &InstanceFiles) -> Result<Hold> {
    if files.moves {
        await_stop(ctx, files.id)?;
        // Flush the saved assignment, or after a power cut an older one would restart the instance. A failed flush does not abort
        // the move, because it must be possible to move a container off a failing disk.
        if let Err(error) = ctx.ledger.flush() {
            tracing::warn!(%error, "the assignment that stops the instance is not on disk");
        }
    }
    let mut hold = Hold::acquire(ctx, files.id)?;
    hold.freeze()?;
    Ok(hold)
}

/// Waits until the instance has stopped and its assignment keeps it stopped. The manager cannot rely on a report for this,
/// because the report may predate the assignment.
fn await_stop(ctx: &AgentContext, id: InstanceId) -> Result<()> {
    let began = base::env::instant();
    loop {
        let state = ctx.lock();
        let (told, pod) = state.desired(id).zip(state.pods.get(&id)).ok_or_else(|| exec::instance_not_found(id))?;
        if told.pod.power == Power::Off && !pod.is_up() && !pod.acting {
            return Ok(());
        }
        if began.elapsed() > told.grace().duration() + STOP_SLACK {
            return Err(Error::failed(format!("{} does not stop", told.pod.display)));
        }
        drop(state);
        base::supervise::block_for(STOP_POLL_INTERVAL);
    }
}
