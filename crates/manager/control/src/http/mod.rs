//! The HTTP API, with one file per subject. A handler decodes the request, calls the service layer and returns the result, which
//! `layers::reader` encodes for the caller. It holds no rules.

mod access;
mod agent;
mod deploy;
pub mod docker;
pub mod kubernetes;
mod layers;
mod list;
mod machines;
mod managed;
mod monitoring;
mod openapi;
mod query;
pub mod registry;
mod scoped;
mod state;
mod storage;
mod watch;
mod workloads;

pub use layers::{auth::certificate, forwarded};
pub use state::ApiState;

use api::{
    Error, path,
    view::{PropagationStatus, Version},
};
use axum::{
    Router,
    extract::{Request, State},
    http::{
        StatusCode,
        header::{ALLOW, CONTENT_TYPE},
    },
    middleware::{self, Next},
    response::{IntoResponse, Response},
    routing::get,
};
use base::supervise::Scope;
use layers::{auth, deprecated, dry_run, recording};
use service::{
    infrastructure::{agents::Agents, servers::Servers},
    monitoring::metrics::Meters,
};
use state::Acting;
use std::sync::Arc;
use wire::server::{ApiError, Certificate, Json, Listener, UnixSocket};

type JsonResult<T> = Result<Json<T>, ApiError>;

/// The sockets of the API.
pub struct Sockets {
    pub local: UnixSocket,
    pub remote: Listener,
}

/// Serves a router on the Unix socket and the mTLS port until the scope ends.
pub fn serve(router: Router, Sockets { local, remote }: Sockets, certificate: Certificate, scope: &Scope) {
    let served = wire::server::serve_tls_with(for_network(router.clone()), remote, certificate, scope.clone());
    scope.component("API over mTLS", async move { served.await.map_err(|error| error.to_string()) });
    let served = wire::server::serve_unix_on(router, local, scope.clone());
    scope.component("API on the socket", async move { served.await.map_err(|error| error.to_string()) });
}

/// Returns the router for a TCP port, which limits what pods may request.
pub fn for_network(router: Router) -> Router {
    Router::new().fallback_service(router).layer(middleware::from_fn(auth::confine_pods))
}

/// Returns the whole API.
pub fn api(services: &service::Services) -> Router {
    let state = ApiState::new(services);
    let own = layers::git::with_git_urls(deprecated::with_old_paths(router(state.clone())), services.autopilot());
    docker::with_docker_api(own, state)
}

fn routes() -> Router<ApiState> {
    Router::new()
        .route(path::VERSION, get(version))
        .route("/v1/openapi.json", get(openapi::document))
        .route(path::APPLIED, get(wait_for_propagation))
        .merge(access::routes())
        .merge(deploy::routes())
        .merge(workloads::routes())
        .merge(storage::routes())
        .merge(managed::routes())
        .merge(machines::routes())
        .merge(monitoring::routes())
        .merge(registry::routes())
        .merge(agent::routes())
}

fn router(api: ApiState) -> Router {
    let recorder = recording::Recorder::new(&api.cluster);
    routes()
        .fallback(unknown_route)
        .layer(middleware::from_fn(rejections_to_json))
        .layer(middleware::from_fn_with_state(kubernetes::Adapter::new(&api), kubernetes::serve))
        .layer(middleware::from_fn(dry_run::refuse_unsupported))
        .layer(middleware::from_fn(layers::reader::select))
        .layer(middleware::from_fn_with_state(Arc::clone(&recorder), recording::proceed))
        .layer(middleware::from_fn_with_state(api.clone(), auth::authorise))
        .layer(middleware::from_fn_with_state(recorder, recording::record))
        .layer(middleware::from_fn(layers::reader::restrict))
        .layer(middleware::from_fn(kubernetes::refusals_to_status))
        .layer(middleware::from_fn_with_state(Arc::clone(&api.meters), measure))
        .with_state(api)
}

/// Middleware that counts and times each request. The label is the API operation's id, not the path, so that no caller can add
/// metric series.
async fn measure(State(meters): State<Arc<Meters>>, request: Request, next: Next) -> Response {
    let other = if kubeobject::path::is_kubernetes(request.uri().path()) { "kubernetes" } else { "unknown" };
    let operation = openapi::operation_id(request.method().as_str(), request.uri().path()).unwrap_or(other);
    let begun = base::env::instant();
    let response = next.run(request).await;
    meters.record_request(operation, response.status().as_u16(), base::env::instant().saturating_duration_since(begun));
    response
}

async fn version(State(servers): State<Servers>) -> JsonResult<Version> {
    Ok(Json(servers.version()?))
}

async fn wait_for_propagation(State(agents): State<Agents>) -> Json<PropagationStatus> {
    Json(PropagationStatus { behind: agents.wait_until_applied().await })
}

/// Converts the result of a call to an external service into a response. A failure becomes a 502, so that clients do not mistake
/// it for a fault of the manager.
fn upstream_response<T: serde::Serialize + Send + 'static>(answer: api::Result<T>) -> Result<Response, ApiError> {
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
        StatusCode::METHOD_NOT_ALLOWED => Error::usage(format!("{asked} is not supported: the path accepts only other methods")),
        _ => Error::usage(format!("the request is not valid: {}", String::from_utf8_lossy(&text))),
    };
    let allow = parts.headers.get(ALLOW).map(|methods| [(ALLOW, methods.clone())]);
    (parts.status, allow, Json(error)).into_response()
}
