//! Serves the manager's own binary, so that a new server runs the same build whichever client installs it.

use super::{JsonResult, advertised_address};
use crate::{Control, tokens};
use api::{
    Bytes, Error, Timestamp,
    cluster::install::{BINARY, Executable, INSTALLER, Installer, SECRET_HEADER},
};
use axum::{
    Extension, Json, Router,
    body::Body,
    extract::State,
    http::{HeaderMap, header},
    response::{IntoResponse, Response},
    routing::get,
};
use base::supervise::Scope;
use sha2::{Digest as _, Sha256};
use std::io::{self, Read as _};
use tokio::sync::OnceCell;
use tokio_util::io::ReaderStream;
use wire::{identity::Principal, server::ApiError};

/// The running binary, even after an upgrade has replaced its file.
const OWN_BINARY: &str = "/proc/self/exe";
/// The size of each read from the binary, in bytes.
const CHUNK: usize = 256 * 1024;

pub fn routes() -> Router<Control> {
    Router::new().route(INSTALLER, get(installer)).route(BINARY, get(binary))
}

async fn installer(State(control): State<Control>) -> JsonResult<Installer> {
    static MEASURED: OnceCell<Executable> = OnceCell::const_new();
    let first = || async { Scope::blocking(hash_binary).await.map_err(Error::failed)?.map_err(unreadable) };
    let binary = MEASURED.get_or_try_init(first).await?.clone();
    let state = control.cache.current().state;
    let cluster = state.cluster.as_ref().ok_or_else(|| Error::failed("there is no cluster in this store"))?;
    Ok(Json(Installer {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        binary,
        manager: advertised_address(&control)?,
        authority: control.authority.certificate_pem().to_owned(),
        range: cluster.range,
        network: cluster.network,
        now: Timestamp(base::env::now_millis()),
    }))
}

fn hash_binary() -> io::Result<Executable> {
    let (mut file, mut hash, mut buffer) = (std::fs::File::open(OWN_BINARY)?, Sha256::new(), vec![0; CHUNK]);
    while let count @ 1.. = file.read(&mut buffer)? {
        hash.update(&buffer[..count]);
    }
    let size = Bytes(file.metadata()?.len());
    Ok(Executable { arch: std::env::consts::ARCH.to_owned(), sha256: hex::encode(hash.finalize()), size })
}

async fn binary(
    State(control): State<Control>,
    Extension(who): Extension<Principal>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    if matches!(who, Principal::Anonymous) {
        let secret = headers.get(SECRET_HEADER).and_then(|value| value.to_str().ok()).unwrap_or_default();
        // Only check the join token. The write that consumes it is not committed, because the server still has to join with it.
        tokens::redeem_token(&control.cache.current(), secret)?;
    }
    let file = tokio::fs::File::open(OWN_BINARY).await.map_err(unreadable)?;
    let size = file.metadata().await.map_err(unreadable)?.len().to_string();
    let headers = [(header::CONTENT_TYPE, "application/octet-stream"), (header::CONTENT_LENGTH, size.as_str())];
    Ok((headers, Body::from_stream(ReaderStream::with_capacity(file, CHUNK))).into_response())
}

fn unreadable(error: io::Error) -> Error {
    Error::failed(format!("the manager cannot read its own binary: {error}"))
}
