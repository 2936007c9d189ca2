//! The routes from which a new server gets the manager's own binary.

use crate::http::{ApiState, JsonResult};
use api::cluster::install::{BINARY, INSTALLER, Installer, SECRET_HEADER};
use axum::{
    Router,
    body::Body,
    extract::State,
    http::{HeaderMap, header},
    response::{IntoResponse, Response},
    routing::get,
};
use service::infrastructure::servers::Servers;
use tokio_util::io::ReaderStream;
use wire::{
    identity::Principal,
    server::{ApiError, Json},
};

/// The size of each read from the binary, in bytes.
const CHUNK: usize = 256 * 1024;

pub fn routes() -> Router<ApiState> {
    Router::new().route(INSTALLER, get(installer)).route(BINARY, get(binary))
}

async fn installer(State(servers): State<Servers>) -> JsonResult<Installer> {
    Ok(Json(servers.installer().await?))
}

async fn binary(State(servers): State<Servers>, who: Principal, headers: HeaderMap) -> Result<Response, ApiError> {
    let secret = headers.get(SECRET_HEADER).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let (file, size) = servers.open_binary(&who, secret).await?;
    let headers = [(header::CONTENT_TYPE, "application/octet-stream".to_owned()), (header::CONTENT_LENGTH, size.to_string())];
    Ok(wire::server::Opaque((headers, Body::from_stream(ReaderStream::with_capacity(file, CHUNK)))).into_response())
}
