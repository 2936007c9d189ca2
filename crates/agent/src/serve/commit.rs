//! A container as it stands: an image of it, and what it changed of the one it was made of.

use super::{Asked, Instance, Shared, images};
use crate::{exec, hold::Hold, inner::Inner, volumes::snapshots};
use api::{
    error::{Error, Result},
    name::{InstanceId, Name},
    stream::{ContainerQuery, FileChange},
    view::CommitOrder,
    volume::order::Snapshots,
};
use axum::{Json, extract::State, response::Response};
use base::{root::relative, supervise::Scope};
use driver::{DriverError, image::BlobSource};
use std::{
    path::{Path, PathBuf},
    sync::Arc,
};
use wire::server::{ApiError, Body};

/// `POST …/commit`. The record that is answered bears the digest as its name: the cluster's is given by who asked.
pub async fn commit(State(inner): Shared, Instance(id): Instance, Body(order): Body<CommitOrder>) -> Result<Response, ApiError> {
    let container = super::container(&inner, id, order.container.clone())?;
    let (base, source) = base(&inner, id, &container)?;
    let engine = Arc::clone(&inner);
    images::work(inner, id.to_string(), move |images, progress| {
        // One that was never started may have its image elsewhere.
        images.ensure(&base, source.as_ref(), progress)?;
        let failed = |error: Error| DriverError::retryable(error.message);
        let commit = || {
            let upper = engine.drivers.inspect.writable_layer(id, Some(&container))?;
            images.commit(&base, upper.as_ref(), &order.change, progress)
        };
        if let Some(volumes) = Snapshots::of(&order.change.labels) {
            return snapshots::take_with(&engine, &volumes, || commit().map_err(std::io::Error::other)).map_err(failed);
        }
        let mut hold = Hold::take(&engine, id).map_err(failed)?;
        if order.pause {
            hold.still().map_err(failed)?;
        }
        commit()
    })
}

/// What Roost writes and mounts in every container.
const OURS: [&str; 6] = ["/dev", "/etc/hostname", "/etc/hosts", "/etc/resolv.conf", "/proc", "/sys"];

/// `GET …/diff`
pub async fn diff(
    State(inner): Shared,
    Instance(id): Instance,
    Asked(asked): Asked<ContainerQuery>,
) -> Result<Json<Vec<FileChange>>, ApiError> {
    let container = super::container(&inner, id, asked.container)?;
    let (base, _) = base(&inner, id, &container)?;
    let ours = ours(&inner, id, &container);
    let drivers = inner.drivers.clone();
    let changes = Scope::blocking(move || match drivers.inspect.writable_layer(id, Some(&container))? {
        Some(upper) => drivers.images.changes(&base, &upper, &ours),
        // It was never started.
        None => Ok(Vec::new()),
    });
    let changes = changes.await.map_err(Error::failed)?;
    Ok(Json(changes.map_err(|error| Error::failed(error.message))?))
}

/// Where nothing is the container's own doing: what is mounted there is nobody's change.
fn ours(inner: &Inner, id: InstanceId, container: &Name) -> Vec<PathBuf> {
    let state = inner.lock();
    let template = state.told(id).and_then(|told| told.template.containers.iter().find(|one| one.name == *container).cloned());
    let Some(template) = template else { return Vec::new() };
    let image = template.image.digest.as_ref().and_then(|digest| state.images.get(digest));
    let mounted = template.mounts.into_iter().map(|mount| mount.target);
    let volumes = image.into_iter().flat_map(|image| image.config.volumes.clone()).chain(template.volumes);
    let all = OURS.into_iter().map(str::to_owned).chain(mounted).chain(volumes).chain(template.tuning.tmpfs.into_keys());
    all.map(|path| Path::new("/").join(relative(&path))).collect()
}

/// The image a container was made of, and where it comes from if it is not here.
fn base(inner: &Inner, id: InstanceId, container: &Name) -> Result<(String, Arc<dyn BlobSource>)> {
    let state = inner.lock();
    let (told, assignment) = state.told(id).zip(state.told.as_ref()).ok_or_else(|| exec::absent(id))?;
    let template = told.template.containers.iter().find(|one| one.name == *container);
    let digest = template.and_then(|template| template.image.digest.clone());
    let digest = digest.ok_or_else(|| Error::failed(format!("the image of container {container} has no digest")))?;
    Ok((digest, (inner.sources)(assignment)))
}
