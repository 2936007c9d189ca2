//! The socket through which service discovery endpoints on this server reach the manager. Only discovery requests are forwarded.

use crate::manager::leader::ManagerLocation;
use api::{path::DISCOVERY, spec::limits::REQUEST_BODY};
use axum::{
    Router,
    extract::{DefaultBodyLimit, Request, State},
    routing::get,
};
use base::supervise::Scope;
use bytes::Bytes;
use http::{Method, StatusCode};
use std::{fs::DirBuilder, os::unix::fs::DirBuilderExt as _, path::PathBuf, sync::Arc};
use wire::server::ApiError;

/// Serves the discovery socket until the scope stops.
pub async fn serve(manager: Arc<ManagerLocation>, path: PathBuf, scope: Scope) -> Result<(), String> {
    if let Some(folder) = path.parent() {
        let made = DirBuilder::new().recursive(true).mode(0o700).create(folder);
        made.map_err(|error| format!("cannot create {}: {error}", folder.display()))?;
    }
    let router =
        Router::new().route(DISCOVERY, get(forward).post(submit)).layer(DefaultBodyLimit::max(REQUEST_BODY)).with_state(manager);
    wire::server::serve_unix(router, &path, scope).await.map_err(|error| error.message)
}

async fn forward(State(manager): State<Arc<ManagerLocation>>, request: Request) -> Result<axum::response::Response, ApiError> {
    manager.link().client.forward(request).await.map_err(ApiError::from)
}

/// Relays discovery commands to the manager. They are often small and frequent, so they share connections: a new handshake takes
/// longer than the request.
async fn submit(State(manager): State<Arc<ManagerLocation>>, commands: Bytes) -> Result<(StatusCode, Bytes), ApiError> {
    manager.link().client.relay(Method::POST, DISCOVERY, commands).await.map_err(ApiError::from)
}
