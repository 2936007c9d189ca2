//! Volumes of this server. The manager decides everything, and may repeat each call.

use super::{Shared, transfers, trees};
use crate::{
    inner::Inner,
    volumes::{leases::Grantors, life, shipping::Session, snapshots},
};
use api::{
    Error, Result,
    path::VOLUMES,
    volume::{
        Storage,
        order::{Cargo, Create, Epochs, Shipment},
    },
};
use axum::{
    Extension, Json, Router,
    extract::{Path, State},
    response::Response,
    routing::{self, MethodRouter, post},
};
use base::supervise::Scope;
use http::request::Parts;
use serde::{Serialize, de::DeserializeOwned};
use std::sync::Arc;
use treesync::Trees;
use wire::server::{ApiError, Body};

pub fn routes() -> Router<Arc<Inner>> {
    let verb = |verb: &str| format!("{VOLUMES}:{verb}");
    Router::new()
        .route(&format!("{VOLUMES}/{{volume}}"), routing::delete(delete))
        .route(&verb("create"), blocking(life::create))
        .route(&verb("grow"), blocking(life::grow))
        .route(&verb("destroy"), blocking(life::destroy))
        .route(&verb("inspect"), blocking(|inner, name: &String| life::inspect(inner, name)))
        .route(&verb("snapshot"), blocking(snapshots::take))
        .route(&verb("restore"), blocking(snapshots::restore))
        .route(&verb("forget"), blocking(snapshots::forget))
        .route(&verb("promise"), post(promise))
        .route(&verb("send"), post(send))
        .route(&verb("receive"), post(receive))
}

/// Work on a thread of its own. It is finished even if the caller goes away.
fn blocking<O, T>(work: fn(&Arc<Inner>, &O) -> Result<T>) -> MethodRouter<Arc<Inner>>
where
    O: DeserializeOwned + Send + 'static,
    T: Serialize + Send + 'static,
{
    post(move |State(inner): Shared, Body(order): Body<O>| async move {
        Ok::<_, ApiError>(Json(Scope::blocking(move || work(&inner, &order)).await.map_err(Error::failed)??))
    })
}

/// Refused while an instance mounts it. One that is not there is gone already.
async fn delete(State(inner): Shared, Path(name): Path<String>) -> Result<Json<()>, ApiError> {
    let order = Create { name, storage: Storage::default(), from: None };
    Ok(Json(Scope::blocking(move || life::destroy(&inner, &order)).await.map_err(Error::failed)??))
}

async fn promise(State(inner): Shared, Extension(grantors): Extension<Grantors>, Body(asked): Body<Epochs>) -> Json<Epochs> {
    Json(grantors.promise(&inner, asked).await)
}

async fn send(State(inner): Shared, parts: Parts, Body(order): Body<Shipment>) -> Result<Response, ApiError> {
    let trees = container_trees(&inner, &order)?;
    Ok(trees::session(&inner.scope.clone(), parts, move |from, to| {
        Session { inner: &inner, order: &order, trees }.send(from, to)
    }))
}

async fn receive(State(inner): Shared, parts: Parts, Body(order): Body<Shipment>) -> Result<Response, ApiError> {
    if let Cargo::Move { containers, .. } = &order.cargo
        && let Some(files) = containers.iter().find(|files| inner.lock().pods.contains_key(&files.id))
    {
        return Err(Error::unreachable(format!("instance {} is still being removed after its last move", files.id)).into());
    }
    let trees = container_trees(&inner, &order)?;
    Ok(trees::session(&inner.scope.clone(), parts, move |from, to| {
        Session { inner: &inner, order: &order, trees }.receive(from, to)
    }))
}

fn container_trees(inner: &Inner, order: &Shipment) -> Result<Trees> {
    let Cargo::Move { containers, .. } = &order.cargo else { return Ok(Trees::new()) };
    let mut all = Trees::new();
    for files in containers {
        all.extend(
            transfers::own_trees(inner, files)?.into_iter().map(|(label, path)| (format!("{label} of {}", files.id), path)),
        );
    }
    Ok(all)
}
