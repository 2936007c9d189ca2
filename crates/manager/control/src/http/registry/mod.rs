//! The built-in registry: version 1.1 of the OCI distribution specification, serving the cluster's images.
//!
//! [`Registry`] holds the rules and the records. This module speaks the protocol, and forwards blob requests unchanged to an
//! agent. The registry has its own port, because its clients use neither Roost's paths nor its client certificates. It uses TLS
//! with the cluster's CA at the server's address, and plain HTTP on loopback only.

mod blobs;
mod copies;
mod follower;
mod lists;
mod manifests;
mod own_agent;
mod ports;
mod uploads;

pub use follower::relay;

use super::{ApiState, JsonResult, layers::reader::restrict, query::DryRun, recording, upstream_response};
use admit::Actor;
use api::{
    image::registry::{
        Code, OciError, RegistryView,
        route::{self, RegistryRoute},
    },
    path,
    project::ProjectId,
    stream::CALLER_HEADER,
    view::{ChangeSummary, LoginRequest},
};
use axum::{
    Extension, Router,
    body::Body,
    extract::{ConnectInfo, Query, Request, State},
    http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use base::supervise::Scope;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use service::images::registry::{Action, Registry, RegistryCaller, RegistryChange, registry_error, unknown_blob};
use std::net::SocketAddr;
use wire::server::{ApiError, Body as Given, Breaker, Certificate, Json, RegistryError};

/// The header that announces the registry API version. It comes from the distribution project, and clients check for it.
const VERSION: (HeaderName, HeaderValue) =
    (HeaderName::from_static("docker-distribution-api-version"), HeaderValue::from_static("registry/2.0"));
/// The challenge that asks clients for Basic authentication (RFC 7617).
const CHALLENGE: HeaderValue = HeaderValue::from_static("Basic realm=\"roost\", charset=\"UTF-8\"");
/// The response header that carries a content digest.
const DIGEST: HeaderName = HeaderName::from_static("docker-content-digest");

type Reply = Result<Response, RegistryError>;

/// Returns the routes in the manager's API that show and change the registry's settings.
pub fn routes() -> Router<ApiState> {
    Router::new().route(path::REGISTRY, get(show).patch(set)).route(&format!("{}/login", path::REGISTRY), post(login))
}

/// Serves the registry at the server's address and on loopback. A port that is in use is only logged, because the cluster can run
/// without the registry.
pub async fn serve(registry: &Registry, cluster: &cluster::Cluster, scope: &Scope, certificate: Certificate) {
    let audit = axum::middleware::from_fn_with_state(recording::Recorder::new(cluster), recording::record_registry);
    let router =
        Router::new().fallback(handle).layer(audit).layer(axum::middleware::from_fn(restrict)).with_state(registry.clone());
    scope.component("copies of manifests", copies::run(registry.clone()));
    ports::serve_loopback(router.clone(), scope).await;
    let registry = registry.clone();
    let serve = move |listener, scope| wire::server::serve_tls_with(router, listener, certificate, scope);
    ports::listen_at_current(move || registry.address().ok(), scope, serve).await;
}

async fn show(State(registry): State<Registry>) -> JsonResult<RegistryView> {
    Ok(Json(registry.show()?))
}

async fn login(
    State(registry): State<Registry>,
    Extension(actor): Extension<Actor>,
    Given(request): Given<LoginRequest>,
) -> Result<Response, ApiError> {
    upstream_response(registry.login(&actor, request).await)
}

async fn set(
    State(registry): State<Registry>,
    Extension(actor): Extension<Actor>,
    Query(query): Query<DryRun>,
    Given(change): Given<RegistryChange>,
) -> JsonResult<ChangeSummary> {
    Ok(Json(registry.set(&actor, &change, query.dry_run).await?))
}

/// Handles every request on the registry's port.
async fn handle(State(registry): State<Registry>, request: Request) -> Response {
    let challenged = |refusal| ([(header::WWW_AUTHENTICATE, CHALLENGE)], RegistryError(refusal)).into_response();
    let mut response = match authorise_and_serve(&registry, request).await {
        Err(RegistryError(refusal)) if refusal.code == Code::Unauthorized => challenged(refusal),
        // Few clients print the body of such a response.
        Err(RegistryError(error)) if error.code == Code::Unknown => {
            tracing::warn!(error = error.message, "a request to the registry failed");
            RegistryError(error).into_response()
        }
        other => other.into_response(),
    };
    response.headers_mut().insert(VERSION.0, VERSION.1);
    response
}

async fn authorise_and_serve(registry: &Registry, request: Request) -> Reply {
    let secret = credentials(request.headers())?;
    let asked = RegistryRoute::parse(request.uri().path())?;
    let caller = registry.authorise(secret.as_deref(), &asked, action_of(request.method()))?;
    cluster::audit::mark_admitted();
    if let Some((breaker, ended)) = request.extensions().get::<Breaker>().zip(caller.token_ended()) {
        breaker.arm(ended);
    }
    let response = serve_one(registry, &caller, asked, request).await.map_err(|RegistryError(error)| OciError {
        message: error.message.replace(&ProjectId::of(&caller.repository).prefix(), ""),
        ..error
    })?;
    let created = response.headers().get(DIGEST).filter(|_| response.status() == StatusCode::CREATED);
    if let Some(digest) = created.and_then(|digest| digest.to_str().ok()) {
        registry.record_upload(&caller, digest);
    }
    Ok(response)
}

fn action_of(method: &Method) -> Action {
    match method.as_str() {
        "GET" => Action::Read,
        "HEAD" => Action::Test,
        "PUT" => Action::Store,
        _ => Action::Change,
    }
}

/// Extracts the token, which is sent as a Basic password (RFC 7617) or as a bearer token (RFC 6750).
fn credentials(headers: &HeaderMap) -> Result<Option<String>, OciError> {
    let bad = || OciError::new(Code::Unauthorized, "the Authorization header is neither Basic nor Bearer");
    let Some(value) = headers.get(header::AUTHORIZATION) else { return Ok(None) };
    let (scheme, rest) = value.to_str().ok().and_then(|text| text.split_once(' ')).ok_or_else(bad)?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Ok(Some(rest.trim().to_owned()));
    }
    let decoded = STANDARD.decode(rest.trim()).ok().and_then(|bytes| String::from_utf8(bytes).ok()).ok_or_else(bad)?;
    let (_, password) = decoded.split_once(':').filter(|_| scheme.eq_ignore_ascii_case("basic")).ok_or_else(bad)?;
    Ok(Some(password.to_owned()))
}

async fn serve_one(registry: &Registry, caller: &RegistryCaller, asked: RegistryRoute, request: Request) -> Reply {
    let (method, stored) = (request.method().clone(), caller.repository.as_str());
    if let RegistryRoute::Blob { digest, .. } = &asked
        && !blobs::may_use(registry, caller, digest).await
    {
        return Err(unknown_blob(digest).into());
    }
    match (asked, method.as_str()) {
        (RegistryRoute::Base, "GET" | "HEAD") => Ok(Json(serde_json::json!({})).into_response()),
        (RegistryRoute::Catalog, "GET") => lists::catalog(registry, caller, request.uri()),
        (RegistryRoute::Tags { name }, "GET") => lists::tags(registry, caller, &name, request.uri()),
        (RegistryRoute::Referrers { digest, .. }, "GET") => Ok(lists::referrers(registry, stored, &digest, request.uri())),
        (RegistryRoute::Manifest { reference, .. }, "GET" | "HEAD") => {
            manifests::get(registry, stored, &reference, &method).await
        }
        (RegistryRoute::Manifest { name, reference }, "PUT") => {
            manifests::put(registry, caller, manifests::Location { name: &name, reference: &reference }, request).await
        }
        (RegistryRoute::Manifest { reference, .. }, "DELETE") => {
            registry.delete_manifest(&caller.actor, stored, &reference).await?;
            Ok(StatusCode::ACCEPTED.into_response())
        }
        (RegistryRoute::Blob { digest, .. }, "GET" | "HEAD") => {
            blobs::get(registry.blob_sources_for(caller, stored, action_of(&method)), &digest, request).await
        }
        (RegistryRoute::Blob { digest, .. }, "DELETE") => blobs::delete(registry, &digest, request).await,
        (RegistryRoute::Uploads { name }, "POST") => uploads::start(registry, caller, &name, request).await,
        (RegistryRoute::Upload { name, upload }, "GET" | "PATCH" | "PUT" | "DELETE") => {
            uploads::continue_upload(registry, uploads::Upload { name: &name, id: &upload }, request).await
        }
        _ => Err(unsupported(&method, request.uri().path()).into()),
    }
}

fn unsupported(method: &Method, path: &str) -> OciError {
    OciError::new(Code::Unsupported, format!("there is no {method} {path} in the registry"))
}

/// Forwards a request to an agent under another path.
async fn forward(agent: &wire::client::Client, request: Request, path: &str) -> Result<Response, OciError> {
    agent.forward(for_agent(request, path)?).await.map_err(registry_error)
}

/// Like [`forward`], to the agent on the manager's server.
async fn forward_to_own(registry: &Registry, request: Request, path: &str) -> Result<Response, OciError> {
    own_agent::forward(&registry.own_agent()?, for_agent(request, path)?).await
}

/// Returns a client's request as an agent receives it.
fn for_agent(request: Request, path: &str) -> Result<Request, OciError> {
    let (mut parts, body) = request.into_parts();
    parts.uri = path.parse().map_err(|_| OciError::new(Code::NameInvalid, format!("{path:?} is not a valid path")))?;
    // Tokens must not reach the agent.
    parts.headers.remove(header::AUTHORIZATION);
    parts.headers.remove(CALLER_HEADER);
    if let Some(ConnectInfo(address)) = parts.extensions.get::<ConnectInfo<SocketAddr>>()
        && let Ok(caller) = address.ip().to_string().parse()
    {
        parts.headers.insert(CALLER_HEADER, caller);
    }
    Ok(Request::from_parts(parts, body))
}

/// Builds a request without a body.
fn request(method: Method, path: &str) -> Result<Request, OciError> {
    let built = Request::builder().method(method).uri(path).body(Body::empty());
    built.map_err(|error| OciError::new(Code::Unknown, error.to_string()))
}

/// Builds a response with a `Location` header and no body.
fn location_response(status: StatusCode, location: &str, digest: Option<&str>) -> Response {
    let length = [(header::CONTENT_LENGTH, "0".to_owned())];
    let mut response = (status, [(header::LOCATION, location.to_owned())], length).into_response();
    if let Some(value) = digest.and_then(|digest| HeaderValue::try_from(digest).ok()) {
        response.headers_mut().insert(DIGEST, value);
    }
    response
}
