//! Routes for servers that accept no inbound connection: their agents call back, and other agents reach them through the manager.

use crate::{Control, access::calling_server, admit::container::no_server};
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

pub fn routes() -> Router<Control> {
    Router::new()
        .route(path::AGENT_CALLS, get(listen))
        .route(&format!("{}/{{call}}", path::AGENT_CALLS), post(accept_callback))
        .route(&format!("{}/{{name}}", path::AGENT_RELAY), post(relay))
}

async fn listen(State(control): State<Control>, who: Principal) -> Result<Response, ApiError> {
    let state = control.cache.current().state;
    Ok(ndjson(control.agents.calls.listen(&calling_server(&state, &who)?.name)))
}

async fn accept_callback(
    State(control): State<Control>,
    who: Principal,
    Path(call): Path<u64>,
    parts: Parts,
) -> Result<Response, ApiError> {
    let state = control.cache.current().state;
    let caller = control.agents.calls.take_pending(&calling_server(&state, &who)?.name, call);
    let caller = caller.ok_or_else(|| Error::not_found(format!("call {call} is not pending")))?;
    let (response, stream) = upgrade(parts);
    control.scope.job(async move {
        if let Ok(stream) = stream.await {
            drop(caller.send(stream));
        }
    });
    Ok(response)
}

async fn relay(
    State(control): State<Control>,
    who: Principal,
    Path(name): Path<Name>,
    parts: Parts,
) -> Result<Response, ApiError> {
    let state = control.cache.current().state;
    calling_server(&state, &who)?;
    let target = state.servers.get(&name).ok_or_else(|| no_server(&state, &name))?;
    let onward = control.agents.calls.dial(&target.name).await?;
    let (response, stream) = upgrade(parts);
    control.scope.job(async move {
        if let Ok(stream) = stream.await {
            stream.splice(onward).await;
        }
    });
    Ok(response)
}
