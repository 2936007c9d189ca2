//! The API handlers that commit a container to an image and list its changed files.

use crate::{
    engine::context::AgentContext,
    http_api::{ApiQuery, AppState, Instance, images},
    pod::{exec, hold::Hold},
    volumes::snapshots,
};
use axum::{extract::State, response::Response};
use base::{rooted_dir::relative, supervise::Scope};
use driver::{DriverError, image::BlobSource};
use model::{
    error::{Error, Result},
    primitives::name::{InstanceId, Name},
    stream::{ContainerQuery, FileChange},
    view::CommitOrder,
    volume::{agent_request::Snapshots, unprotected::Finding},
};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};
use wire::server::{ApiError, Body, Json};

/// Handles `POST …/commit`. The new image is returned with its digest as its name, and the caller assigns its cluster-wide name.
pub async fn commit(
    State(ctx): AppState,
    Instance(id): Instance,
    ApiQuery(query): ApiQuery<images::TaskQuery>,
    Body(order): Body<CommitOrder>,
) -> Result<Response, ApiError> {
    let container = crate::http_api::select_container(&ctx, id, order.container.clone())?;
    let (base, source) = base_image(&ctx, id, &container)?;
    let engine = Arc::clone(&ctx);
    let task = images::image_task(&ctx, id.to_string(), move |images, progress| {
        // A container that has never started may not have its image on this server yet.
        images.ensure(&base, source.as_ref(), progress)?;
        let failed = |error: Error| DriverError::retryable(error.message);
        let commit = || {
            let upper = engine.drivers.inspect.writable_layer(id, Some(&container))?;
            images.commit(&base, upper.as_ref(), &order.change, progress)
        };
        if let Some(volumes) = Snapshots::from_labels(&order.change.labels) {
            return snapshots::create_with(&engine, &volumes, || commit().map_err(std::io::Error::other)).map_err(failed);
        }
        let mut hold = Hold::acquire(&engine, id).map_err(failed)?;
        if order.pause {
            hold.freeze().map_err(failed)?;
        }
        commit()
    });
    images::stream_resumable_task(&ctx, &ctx.image_tasks, query, |progress, _| task(progress))
}

/// The paths that Roost writes or mounts in every container.
const MANAGED_PATHS: [&str; 6] = ["/dev", "/etc/hostname", "/etc/hosts", "/etc/resolv.conf", "/proc", "/sys"];

/// Handles `GET …/diff`: lists the files that a container has changed.
pub async fn diff(
    State(ctx): AppState,
    Instance(id): Instance,
    ApiQuery(asked): ApiQuery<ContainerQuery>,
) -> Result<Json<Vec<FileChange>>, ApiError> {
    let container = crate::http_api::select_container(&ctx, id, asked.container)?;
    let (base, _) = base_image(&ctx, id, &container)?;
    let ours = excluded_paths(&ctx, id, &container);
    let drivers = ctx.drivers.clone();
    let changes = Scope::blocking(move || match drivers.inspect.writable_layer(id, Some(&container))? {
        Some(upper) => drivers.images.changes(&base, &upper, &ours),
        // The container has never been started.
        None => Ok(Vec::new()),
    });
    let changes = changes.await.map_err(Error::failed)?;
    Ok(Json(changes.map_err(|error| Error::failed(error.message))?))
}

/// Handles `GET …/unprotected`: lists the databases and uploads among an instance's changed files.
pub async fn unprotected(State(ctx): AppState, Instance(id): Instance) -> Result<Json<Vec<Finding>>, ApiError> {
    let found = Scope::blocking(move || crate::volumes::unprotected::scan(&ctx, id)).await.map_err(Error::failed)?;
    Ok(Json(found.map_err(|error| Error::failed(error.message))?))
}

/// Returns the paths to exclude from a diff, because they are mount points or are written by Roost.
fn excluded_paths(ctx: &AgentContext, id: InstanceId, container: &Name) -> Vec<PathBuf> {
    let state = ctx.lock();
    let template = state.desired(id).and_then(|told| told.template.containers.iter().find(|one| one.name == *container).cloned());
    let Some(template) = template else { return Vec::new() };
    let image = template.image.digest.as_ref().and_then(|digest| state.images.get(digest));
    let mounted = template.mounts.into_iter().map(|mount| mount.target);
    let volumes = image.into_iter().flat_map(|image| image.config.volumes.clone()).chain(template.volumes);
    let all = MANAGED_PATHS.into_iter().map(str::to_owned).chain(mounted).chain(volumes).chain(template.tuning.tmpfs.into_keys());
    all.map(|path| Path::new("/").join(relative(&path))).collect()
}

/// Returns the digest of a container's image, and the source from which to fetch it if it is missing.
fn base_image(ctx: &AgentContext, id: InstanceId, container: &Name) -> Result<(String, Arc<dyn BlobSource>)> {
    let state = ctx.lock();
    let (told, assignment) = state.desired(id).zip(state.assignment.as_ref()).ok_or_else(|| exec::instance_not_found(id))?;
    let template = told.template.containers.iter().find(|one| one.name == *container);
    let digest = template.and_then(|template| template.image.digest.clone());
    let digest = digest.ok_or_else(|| Error::failed(format!("the image of container {container} has no digest")))?;
    Ok((digest, (ctx.sources)(assignment)))
}
