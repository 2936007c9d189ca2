//! Routes for servers that accept no inbound connection: their agents call back, and other agents reach them through the manager.

use crate::{Control, access::member, admit::container::no_server};
use api::{Error, Name, path};
use axum::{
    Router,
    extract::{Path, State},
    http::request::Parts,
    response::Response,
    routing::{get, post},
};
use wire::{
    identity::Who,
    server::{ApiError, ndjson, upgrade},
};

pub fn routes() -> Router<Control> {
    Router::new()
        .route(path::AGENT_CALLS, get(listen))
        .route(&format!("{}/{{call}}", path::AGENT_CALLS), post(answer))
        .route(&format!("{}/{{name}}", path::AGENT_RELAY), post(relay))
}

async fn listen(State(control): State<Control>, who: Who) -> Result<Response, ApiError> {
    let snapshot = control.world.now().snapshot;
    Ok(ndjson(control.agents.calls.listen(&member(&snapshot, &who)?.name)))
}

async fn answer(State(control): State<Control>, who: Who, Path(call): Path<u64>, parts: Parts) -> Result<Response, ApiError> {
    let snapshot = control.world.now().snapshot;
    let caller = control.agents.calls.take(&member(&snapshot, &who)?.name, call);
    let caller = caller.ok_or_else(|| Error::not_found(format!("nobody waits for call {call}")))?;
    let (response, stream) = upgrade(parts);
    control.scope.job(async move {
        if let Ok(stream) = stream.await {
            drop(caller.send(stream));
        }
    });
    Ok(response)
}

async fn relay(State(control): State<Control>, who: Who, Path(name): Path<Name>, parts: Parts) -> Result<Response, ApiError> {
    let snapshot = control.world.now().snapshot;
    member(&snapshot, &who)?;
    let target = snapshot.servers.get(&name).ok_or_else(|| no_server(&snapshot, &name))?;
    let onward = control.agents.calls.dial(&target.name).await?;
    let (response, stream) = upgrade(parts);
    control.scope.job(async move {
        if let Ok(stream) = stream.await {
            stream.splice(onward).await;
        }
    });
    Ok(response)
}
