//! The API handlers for this server's volumes. The manager makes all decisions and may repeat any call.

use super::{
    ApiQuery, AppState, callers, file_copy,
    transfers::{self, tree_sync},
};
use crate::{
    engine::context::AgentContext,
    volumes::{databases, leases::LeaseClient, lifecycle, removal, snapshots, transfer::Session},
};
use axum::{
    RequestPartsExt as _, Router,
    extract::{Path, State},
    response::Response,
    routing::{self, MethodRouter, post},
};
use base::supervise::Scope;
use http::request::Parts;
use model::{
    Error, Result,
    path::VOLUMES,
    trash::RemoveVolume,
    volume::{
        Storage,
        agent_request::{Create, Epochs, SyncPayload, SyncRequest},
        database_lease::RetireData,
        lease::{Grants, RenewalQuery},
    },
};
use serde::{Serialize, de::DeserializeOwned};
use std::{os::unix::fs::MetadataExt as _, sync::Arc};
use treesync::Trees;
use wire::{
    identity::Principal,
    server::{ApiError, Body, Json},
};

pub fn routes() -> Router<Arc<AgentContext>> {
    let verb = |verb: &str| format!("{VOLUMES}:{verb}");
    Router::new()
        .route(&format!("{VOLUMES}/{{volume}}"), routing::delete(delete))
        .route(&verb("create"), blocking_route(lifecycle::create))
        .route(&verb("import"), routing::put(import))
        .route(&verb("identify"), blocking_route(|_, path: &String| Ok(identify(path))))
        .route(&verb("grow"), blocking_route(lifecycle::grow))
        .route(&verb("destroy"), blocking_route(removal::remove))
        .route(&verb("inspect"), blocking_route(|ctx, name: &String| lifecycle::inspect(ctx, name)))
        .route(&verb("snapshot"), blocking_route(snapshots::create))
        .route(&verb("restore"), blocking_route(snapshots::restore))
        .route(&verb("forget"), blocking_route(snapshots::delete))
        .route(&verb("promise"), post(promise))
        .route(&verb("settle"), blocking_route(|ctx, name: &String| databases::settle(ctx, name)))
        .route(&verb("retire"), blocking_route(|ctx, order: &RetireData| databases::retire(ctx, order)))
        .route(&verb("send"), post(send))
        .route(&verb("receive"), post(receive))
}

/// Returns a `POST` route that runs `work` on a blocking thread. The work completes even if the caller disconnects.
pub(super) fn blocking_route<O, T>(work: fn(&Arc<AgentContext>, &O) -> Result<T>) -> MethodRouter<Arc<AgentContext>>
where
    O: DeserializeOwned + Send + 'static,
    T: Serialize + Send + 'static,
{
    post(move |State(ctx): AppState, Body(order): Body<O>| async move {
        Ok::<_, ApiError>(Json(Scope::blocking(move || work(&ctx, &order)).await.map_err(Error::failed)??))
    })
}

/// Returns the device and the inode of a path, which tell whether a client sees the same file there.
fn identify(path: &str) -> Option<(u64, u64)> {
    std::fs::metadata(path).ok().map(|found| (found.dev(), found.ino()))
}

#[derive(serde::Deserialize)]
struct ImportQuery {
    /// A [`Create`] as JSON.
    order: String,
}

/// Creates a volume from the tar archive in the body.
async fn import(
    State(ctx): AppState,
    ApiQuery(query): ApiQuery<ImportQuery>,
    body: axum::body::Body,
) -> Result<Json<()>, ApiError> {
    let order: Create = serde_json::from_slice(query.order.as_bytes()).map_err(|error| Error::usage(error.to_string()))?;
    let content = file_copy::body_reader(&ctx.scope, body);
    Ok(Json(Scope::blocking(move || lifecycle::import(&ctx, &order, content)).await.map_err(Error::failed)??))
}

/// Deletes a volume that has been transferred. It fails while an instance mounts the volume, and succeeds if there is none.
async fn delete(State(ctx): AppState, Path(name): Path<String>) -> Result<Json<()>, ApiError> {
    let order = RemoveVolume { name, storage: Storage::default(), entry: None };
    Ok(Json(Scope::blocking(move || removal::remove(&ctx, &order).map(drop)).await.map_err(Error::failed)??))
}

async fn promise(
    State(ctx): AppState,
    who: Principal,
    mut parts: Parts,
    Body(mut asked): Body<Epochs>,
) -> Result<Json<Grants>, ApiError> {
    let ApiQuery(RenewalQuery { extension }) = parts.extract().await?;
    let grantors = parts.extensions.get::<LeaseClient>().ok_or_else(|| Error::failed("this agent renews no leases"))?;
    asked.retain(|volume, _| callers::may_ask_promise(&ctx.lock(), &who, volume));
    Ok(Json(grantors.promise(&ctx, asked, extension).await))
}

async fn send(State(ctx): AppState, parts: Parts, Body(order): Body<SyncRequest>) -> Result<Response, ApiError> {
    if ctx.lock().gate.awaits_manager {
        return Err(Error::unreachable(format!(
            "the manager has not confirmed the generation of the data on {} yet",
            ctx.server
        ))
        .into());
    }
    let trees = container_trees(&ctx, &order)?;
    Ok(tree_sync::session(&ctx.scope.clone(), parts, move |from, to| Session { ctx: &ctx, order: &order, trees }.send(from, to)))
}

async fn receive(State(ctx): AppState, parts: Parts, Body(order): Body<SyncRequest>) -> Result<Response, ApiError> {
    if let SyncPayload::Move { containers, .. } = &order.cargo
        && let Some(files) = containers.iter().find(|files| ctx.lock().pods.contains_key(&files.id))
    {
        return Err(Error::unreachable(format!("instance {} is still being removed after its last move", files.id)).into());
    }
    let trees = container_trees(&ctx, &order)?;
    Ok(tree_sync::session(&ctx.scope.clone(), parts, move |from, to| {
        Session { ctx: &ctx, order: &order, trees }.receive(from, to)
    }))
}

fn container_trees(ctx: &AgentContext, order: &SyncRequest) -> Result<Trees> {
    let SyncPayload::Move { containers, .. } = &order.cargo else { return Ok(Trees::new()) };
    let mut all = Trees::new();
    for files in containers {
        all.extend(
            transfers::instance_trees(ctx, files)?.into_iter().map(|(label, path)| (format!("{label} of {}", files.id), path)),
        );
    }
    Ok(all)
}
