//! Routes for servers that accept no inbound connection: their agents call back, and other agents reach them through the manager.

use crate::http::ApiState;
use api::{Error, Name, path};
use axum::{
    Router,
    extract::{Path, State},
    http::request::Parts,
    response::Response,
    routing::{get, post},
};
use wire::{
    identity::Principal,
    server::{ApiError, ndjson, upgrade},
};

pub fn routes() -> Router<ApiState> {
    Router::new()
        .route(path::AGENT_CALLS, get(listen))
        .route(&format!("{}/{{call}}", path::AGENT_CALLS), post(accept_callback))
        .route(&format!("{}/{{name}}", path::AGENT_RELAY), post(relay))
}

async fn listen(State(api): State<ApiState>, who: Principal) -> Result<Response, ApiError> {
    Ok(ndjson(api.agents.calls.listen(&api.sessions().caller(&who)?.name)))
}

async fn accept_callback(
    State(api): State<ApiState>,
    who: Principal,
    Path(call): Path<u64>,
    parts: Parts,
) -> Result<Response, ApiError> {
    let caller = api.agents.calls.take_pending(&api.sessions().caller(&who)?.name, call);
    let caller = caller.ok_or_else(|| Error::not_found(format!("call {call} is not pending")))?;
    let (response, stream) = upgrade(parts);
    api.scope.job(async move {
        if let Ok(stream) = stream.await {
            drop(caller.send(stream));
        }
    });
    Ok(response)
}

async fn relay(State(api): State<ApiState>, who: Principal, Path(name): Path<Name>, parts: Parts) -> Result<Response, ApiError> {
    let onward = api.sessions().relay(&who, &name).await?;
    let (response, stream) = upgrade(parts);
    api.scope.job(async move {
        if let Ok(stream) = stream.await {
            stream.splice(onward).await;
        }
    });
    Ok(response)
}
