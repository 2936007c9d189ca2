//! The HTTP API, with one file per kind of object. Handlers identify the caller, run admission, commit and respond; they make no
//! planning decisions.

mod agent;
pub mod apps;
mod auth;
mod backups;
mod binary_download;
mod callbacks;
pub mod commits;
mod containers;
mod deprecated;
mod discovery;
mod events;
pub mod image_updates;
mod images;
mod jobs;
mod keyring;
mod list;
mod managed_services;
mod metrics;
mod network_attach;
mod network_check;
mod openapi;
mod published_ports;
pub mod registry;
pub mod resources;
mod servers;
mod services;
mod shared_storage;
mod stats;
mod streams;
pub mod transfers;
mod versions;
mod volumes;
mod watch;
mod webhooks;
mod wireguard_keys;
pub mod write;

pub use auth::certificate;
pub use images::remove_unused_content;

#[cfg(test)]
pub use openapi::tests::sample;

use crate::Control;
use api::{
    Error, path,
    view::{PropagationStatus, Version},
};
use axum::{
    Json, Router,
    extract::{Request, State},
    http::{
        StatusCode,
        header::{ALLOW, CONTENT_TYPE},
    },
    middleware::{self, Next},
    response::{IntoResponse, Response},
    routing::get,
};
use std::{net::SocketAddr, path::PathBuf, sync::Arc};
use tokio::net::TcpListener;
use wire::server::{ApiError, Certificate};

type JsonResult<T> = Result<Json<T>, ApiError>;

/// Serves the API on the Unix socket and the mTLS port until the scope ends.
pub fn serve(control: &Control, listener: TcpListener, certificate: Certificate, socket: PathBuf) {
    let router = deprecated::with_old_paths(router(control.clone()));
    let (tls_router, tls_scope) = (router.clone(), control.scope.clone());
    control.scope.component("API over mTLS", async move {
        wire::server::serve_tls_with(tls_router, listener, certificate, tls_scope).await.map_err(|error| error.to_string())
    });
    let unix_scope = control.scope.clone();
    control.scope.component("API on the socket", async move {
        wire::server::serve_unix(router, &socket, unix_scope).await.map_err(|error| error.to_string())
    });
}

fn router(control: Control) -> Router {
    Router::new()
        .route(path::VERSION, get(version))
        .route(path::WHOAMI, get(auth::whoami))
        .route("/v1/openapi.json", get(openapi::document))
        .route(path::APPLIED, get(wait_for_propagation))
        .merge(servers::routes())
        .merge(binary_download::routes())
        .merge(containers::routes())
        .merge(published_ports::routes())
        .merge(network_attach::routes())
        .merge(network_check::routes())
        .merge(wireguard_keys::routes())
        .merge(keyring::routes())
        .merge(versions::routes())
        .merge(backups::routes())
        .merge(shared_storage::routes())
        .merge(webhooks::routes())
        .merge(metrics::routes())
        .merge(commits::routes())
        .merge(transfers::routes())
        .merge(image_updates::routes())
        .merge(jobs::routes())
        .merge(images::routes())
        .merge(apps::routes())
        .merge(resources::routes())
        .merge(managed_services::routes())
        .merge(registry::routes())
        .merge(events::routes())
        .merge(volumes::routes())
        .merge(services::routes())
        .merge(streams::routes())
        .merge(stats::routes())
        .merge(discovery::routes())
        .merge(agent::routes())
        .merge(callbacks::routes())
        .fallback(unknown_route)
        .layer(middleware::from_fn(rejections_to_json))
        .layer(middleware::from_fn_with_state(control.clone(), auth::authorise))
        .layer(middleware::from_fn_with_state(Arc::clone(&control.meters), measure))
        .with_state(control)
}

/// Middleware that counts and times each request. The label is the API operation's id, not the path, so that no caller can add
/// metric series.
async fn measure(State(meters): State<Arc<crate::metrics::Meters>>, request: Request, next: Next) -> Response {
    let operation = openapi::operation_id(request.method().as_str(), request.uri().path()).unwrap_or("unknown");
    let begun = base::env::instant();
    let response = next.run(request).await;
    meters.record_request(operation, response.status(), begun.elapsed());
    response
}

async fn version(State(control): State<Control>) -> JsonResult<Version> {
    let cached = control.cache.current();
    let cluster = cached.state.cluster.as_ref().ok_or_else(|| ApiError(Error::failed("there is no cluster in this store")))?;
    Ok(Json(Version {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        format: api::FORMAT_VERSION,
        cluster: cluster.name.clone(),
        domain: cluster.domain.clone(),
    }))
}

async fn wait_for_propagation(State(control): State<Control>) -> Json<PropagationStatus> {
    Json(PropagationStatus { behind: crate::propagation::wait_until_applied(&control).await })
}

/// Converts the result of a call to an external service into a response. A failure becomes a 502, so that clients do not mistake
/// it for a fault of the manager.
fn upstream_response<T: serde::Serialize>(answer: api::Result<T>) -> Result<Response, ApiError> {
    match answer {
        Err(error) if error.kind == api::Kind::Failed => Ok((StatusCode::BAD_GATEWAY, Json(error)).into_response()),
        other => Ok(Json(other?).into_response()),
    }
}

async fn unknown_route(request: Request) -> ApiError {
    ApiError(Error::not_found(format!("there is no {} {} in this API", request.method(), request.uri().path())))
}

/// The maximum number of bytes read from the body of an axum rejection.
const REJECTION_MAX_BYTES: usize = 4096;

/// Middleware that converts axum's plain-text rejections (an invalid query or name, an unsupported method) into the API's JSON
/// errors.
async fn rejections_to_json(request: Request, next: Next) -> Response {
    let asked = format!("{} {}", request.method(), request.uri().path());
    let (parts, body) = next.run(request).await.into_parts();
    let json = parts.headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/json"));
    if json || !parts.status.is_client_error() {
        return Response::from_parts(parts, body);
    }
    let text = axum::body::to_bytes(body, REJECTION_MAX_BYTES).await.unwrap_or_default();
    let error = match parts.status {
        StatusCode::METHOD_NOT_ALLOWED => Error::usage(format!("{asked} cannot be done: the path has other methods")),
        _ => Error::usage(format!("the request does not fit: {}", String::from_utf8_lossy(&text))),
    };
    let allow = parts.headers.get(ALLOW).map(|methods| [(ALLOW, methods.clone())]);
    (parts.status, allow, Json(error)).into_response()
}

/// Returns the address at which agents and joining servers reach this manager.
pub fn advertised_address(control: &Control) -> api::Result<SocketAddr> {
    let cached = control.cache.current();
    let me = cached.state.servers.get(&control.server);
    me.map(|server| SocketAddr::new(server.address, control.port))
        .ok_or_else(|| Error::failed("this manager is not a server of its own cluster"))
}
