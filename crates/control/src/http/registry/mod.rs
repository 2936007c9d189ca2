//! The built-in registry: version 1.1 of the OCI distribution specification, serving the cluster's images.
//!
//! Names, tags and manifests are records in the cluster's store. Content is in the content store of the manager's server, and
//! blob requests are forwarded unchanged to that server's agent. The registry has its own port, because its clients use neither
//! Roost's paths nor its client certificates. It uses TLS with the cluster's CA at the server's address, and plain HTTP on
//! loopback only.

mod blobs;
mod lists;
mod manifests;
mod roles;
mod uploads;

use super::{
    JsonResult,
    write::{Decision, DryRun, change},
};
use crate::{Control, agents::with_server_name, proxy, tokens::registry};
use api::{
    Error,
    cluster::{access::TOKEN_PREFIX, store_key},
    image::registry::{
        Access, Code, OciError, RegistrySettings, RegistryView,
        external::{self, ExternalRegistry},
        route::{self, RegistryRoute},
    },
    path,
    stream::CALLER_HEADER,
    view::{ChangeSummary, LoginRequest},
};
use axum::{
    Json, Router,
    body::Body,
    extract::{ConnectInfo, Query, Request, State},
    http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header},
    response::{IntoResponse, Response},
    routing::{get, post},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use schemars::JsonSchema;
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
};
use wire::server::{ApiError, Body as Given, Certificate, RegistryError};

/// The header that announces the registry API version. It comes from the distribution project, and clients check for it.
const VERSION: (HeaderName, HeaderValue) =
    (HeaderName::from_static("docker-distribution-api-version"), HeaderValue::from_static("registry/2.0"));
/// The challenge that asks clients for Basic authentication (RFC 7617).
const CHALLENGE: HeaderValue = HeaderValue::from_static("Basic realm=\"roost\", charset=\"UTF-8\"");
/// The response header that carries a content digest.
const DIGEST: HeaderName = HeaderName::from_static("docker-content-digest");

type Reply = Result<Response, RegistryError>;

/// Returns the routes in the manager's API that show and change the registry's settings.
pub fn routes() -> Router<Control> {
    Router::new().route(path::REGISTRY, get(show).patch(set)).route(&format!("{}/login", path::REGISTRY), post(login))
}

/// Serves the registry at the server's address and on loopback. A port that is in use is only logged, because the cluster can run
/// without the registry.
pub async fn serve(control: &Control, certificate: Certificate) {
    let router = Router::new().fallback(handle).with_state(control.clone());
    let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, path::REGISTRY_PORT));
    match wire::server::bind(loopback).await {
        Ok(listener) => {
            let plain = wire::server::serve_plain_on(router.clone(), listener, control.scope.clone());
            control.scope.component("registry on loopback", async move { plain.await.map_err(|error| error.to_string()) });
        }
        Err(error) => tracing::error!(%error, "the registry is not served on loopback"),
    }
    let Ok(address) = address(control) else { return };
    match wire::server::bind(address).await {
        Ok(listener) => {
            let tls = wire::server::serve_tls_with(router, listener, certificate, control.scope.clone());
            control.scope.component("registry over TLS", async move { tls.await.map_err(|error| error.to_string()) });
        }
        Err(error) => tracing::error!(%error, "the registry is not served to others"),
    }
}

fn address(control: &Control) -> api::Result<SocketAddr> {
    super::advertised_address(control).map(|api| SocketAddr::new(api.ip(), path::REGISTRY_PORT))
}

async fn show(State(control): State<Control>) -> JsonResult<RegistryView> {
    let cached = control.cache.current();
    Ok(Json(RegistryView {
        address: address(&control)?.to_string(),
        loopback: SocketAddr::from((Ipv4Addr::LOCALHOST, path::REGISTRY_PORT)).to_string(),
        authority: control.authority.certificate_pem().to_owned(),
        settings: cached.registry.clone(),
        repositories: lists::repositories(&cached).len(),
    }))
}

/// A change to the registry settings. Absent fields are unchanged.
#[derive(Deserialize, JsonSchema)]
pub struct RegistryChange {
    /// Whether pulls need no token.
    #[serde(default)]
    anonymous_pull: Option<bool>,
    /// The connection settings of external registries, by name. `null` resets a registry to the defaults.
    #[serde(default)]
    outside: BTreeMap<String, Option<ExternalRegistry>>,
}

/// Validates a change and returns the settings with it applied.
fn apply_change(before: &RegistrySettings, request: &RegistryChange) -> api::Result<RegistrySettings> {
    let mut fresh = before.clone();
    fresh.anonymous_pull = request.anonymous_pull.unwrap_or(before.anonymous_pull);
    for (registry, way) in &request.outside {
        let name = external::canonical_name(registry)?;
        match way {
            Some(way) => {
                way.validate()?;
                fresh.outside.insert(name.to_owned(), way.clone());
            }
            None if fresh.outside.remove(name).is_none() => {
                return Err(Error::not_found(format!("nothing is set for registry {name}")));
            }
            None => {}
        }
    }
    Ok(fresh)
}

/// Handles `POST /v1/registry/login`: tests whether an external registry accepts a login.
async fn login(State(control): State<Control>, Given(mut asked): Given<LoginRequest>) -> Result<Response, ApiError> {
    let cached = control.cache.current();
    let name = external::canonical_name(&asked.registry)?.to_owned();
    let way = cached.registry.outside.get(&name).cloned().unwrap_or_default();
    asked.insecure |= way.insecure;
    asked.connection = way.connection();
    asked.registry = name;
    let agent = proxy::agent(&control, &cached.state, &control.server)?;
    let answer = agent.send::<_, ()>(Method::POST, &format!("{}:login", path::IMAGES), &asked).await;
    super::upstream_response(answer.map_err(|error| with_server_name(&control.server, error)))
}

async fn set(
    State(control): State<Control>,
    Query(query): Query<DryRun>,
    Given(asked): Given<RegistryChange>,
) -> JsonResult<ChangeSummary> {
    let changed = change(&control, query.dry_run, |cached| {
        let fresh = apply_change(&cached.registry, &asked)?;
        if fresh == cached.registry {
            return Ok(Decision::unchanged("registries need no change"));
        }
        Decision::with_summary("change how registries are used").put(cached, store_key::REGISTRY_SETTINGS.to_owned(), &fresh)
    });
    Ok(Json(changed.await?))
}

/// Handles every request on the registry's port.
async fn handle(State(control): State<Control>, request: Request) -> Response {
    let challenged = |refusal| ([(header::WWW_AUTHENTICATE, CHALLENGE)], RegistryError(refusal)).into_response();
    let mut response = match authorise_and_serve(&control, request).await {
        Err(RegistryError(refusal)) if refusal.code == Code::Unauthorized => challenged(refusal),
        other => other.into_response(),
    };
    response.headers_mut().insert(VERSION.0, VERSION.1);
    response
}

async fn authorise_and_serve(control: &Control, request: Request) -> Reply {
    if let Some(secret) = credentials(request.headers())?.filter(|secret| secret.starts_with(TOKEN_PREFIX)) {
        return roles::serve(control, &secret, request).await;
    }
    let (asked, access) = admit(control, request.uri().path(), request.method(), request.headers())?;
    serve_one(control, asked, access, request).await
}

/// Parses a registry request and checks that the caller may make it.
fn admit(
    control: &Control,
    path: &str,
    method: &Method,
    headers: &HeaderMap,
) -> Result<(RegistryRoute, Option<Access>), OciError> {
    let asked = RegistryRoute::parse(path)?;
    let cached = control.cache.current();
    let access = match credentials(headers)? {
        Some(text) => Some(registry::access(&cached, &text).ok_or_else(|| {
            OciError::new(
                Code::Unauthorized,
                "the token is not known here, was revoked, or is expired: roost token create --registry",
            )
        })?),
        None => None,
    };
    let reads = matches!(*method, Method::GET | Method::HEAD) && !matches!(asked, RegistryRoute::Upload { .. });
    // Clients probe the base route to find out whether they must authenticate, so it never allows anonymous access.
    let open = cached.registry.anonymous_pull && reads && asked != RegistryRoute::Base;
    match (access, reads) {
        (Some(Access::Push), _) | (Some(Access::Pull), true) => Ok((asked, access)),
        (None, true) if open => Ok((asked, None)),
        (Some(Access::Pull), false) => {
            Err(OciError::new(Code::Denied, "this token does not allow pushing: roost token create --registry --push"))
        }
        (None, _) => {
            Err(OciError::new(Code::Unauthorized, "a token is needed, as password of user token: roost token create --registry"))
        }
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

async fn serve_one(control: &Control, asked: RegistryRoute, access: Option<Access>, request: Request) -> Reply {
    let method = request.method().clone();
    match (asked, method.as_str()) {
        (RegistryRoute::Base, "GET" | "HEAD") => Ok(Json(serde_json::json!({})).into_response()),
        (RegistryRoute::Catalog, "GET") => lists::catalog(control, request.uri()),
        (RegistryRoute::Tags { name }, "GET") => lists::tags(control, &name, request.uri()),
        (RegistryRoute::Referrers { name, digest }, "GET") => lists::referrers(control, &name, &digest, request.uri()),
        (RegistryRoute::Manifest { name, reference }, "GET" | "HEAD") => {
            manifests::get(control, &name, &reference, &method).await
        }
        (RegistryRoute::Manifest { name, reference }, "PUT") => manifests::put(control, &name, &reference, request).await,
        (RegistryRoute::Manifest { name, reference }, "DELETE") => manifests::delete(control, &name, &reference).await,
        (RegistryRoute::Blob { digest, .. }, "GET" | "HEAD") => blobs::get(control, &digest, access, request).await,
        (RegistryRoute::Blob { digest, .. }, "DELETE") => blobs::delete(control, &digest, request).await,
        (RegistryRoute::Uploads { name }, "POST") => uploads::start(control, &name, request).await,
        (RegistryRoute::Upload { name, upload }, "GET" | "PATCH" | "PUT" | "DELETE") => {
            uploads::continue_upload(control, uploads::Upload { name: &name, id: &upload }, request).await
        }
        _ => Err(unsupported(&method, request.uri().path()).into()),
    }
}

fn unsupported(method: &Method, path: &str) -> OciError {
    OciError::new(Code::Unsupported, format!("there is no {method} {path} in the registry"))
}

/// Returns a client for the agent on the manager's server, whose content store backs the registry.
fn own_agent(control: &Control) -> Result<wire::client::Client, OciError> {
    crate::proxy::agent(control, &control.cache.current().state, &control.server).map_err(registry_error)
}

/// Forwards a request to an agent under another path.
async fn forward(agent: &wire::client::Client, request: Request, path: &str) -> Result<Response, OciError> {
    let (mut parts, body) = request.into_parts();
    parts.uri = path.parse().map_err(|_| OciError::new(Code::NameInvalid, format!("{path:?} is no path")))?;
    // Tokens must not reach the agent.
    parts.headers.remove(header::AUTHORIZATION);
    parts.headers.remove(CALLER_HEADER);
    if let Some(ConnectInfo(address)) = parts.extensions.get::<ConnectInfo<SocketAddr>>()
        && let Ok(caller) = address.ip().to_string().parse()
    {
        parts.headers.insert(CALLER_HEADER, caller);
    }
    agent.forward(Request::from_parts(parts, body)).await.map_err(registry_error)
}

/// Builds a request without a body.
fn request(method: Method, path: &str) -> Result<Request, OciError> {
    let built = Request::builder().method(method).uri(path).body(Body::empty());
    built.map_err(|error| OciError::new(Code::Unknown, error.to_string()))
}

/// Converts an API error to a registry error.
fn registry_error(error: api::Error) -> OciError {
    let code = match error.kind {
        api::Kind::Conflict | api::Kind::NotAllowed => Code::Denied,
        _ => Code::Unknown,
    };
    OciError::new(code, error.message)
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
