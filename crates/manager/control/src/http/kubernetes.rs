//! Connects the Kubernetes API to the authorisation, the audit log and the rate limits of Roost's own API.

use super::{ApiState, layers::reader::restricted};
use admit::access::{
    Actor,
    kubernetes::{self as rules, NO_NAMESPACE, SYSTEM_NAMESPACE},
};
use api::{
    ClusterState, Error, Name, Result, Timestamp,
    cluster::managers::STALE_HEADER,
    project::{ProjectRequest, ProjectScope},
};
use axum::{
    Router,
    extract::{Request, State},
    http::{HeaderValue, Method, StatusCode, header},
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use kubeobject::{
    Failure, Kind, Reason,
    path::{Target, is_kubernetes},
    rbac::Attributes,
};
use tower::ServiceExt as _;
use wire::server::{ApiError, Json, Opaque};

/// The maximum number of bytes read from the body of a refusal.
const REFUSAL_MAX_BYTES: usize = 64 << 10;
/// The warning for an answer that the leader has not confirmed.
const STALE_WARNING: &str = "299 - \"the managers have no confirmed leader, so this answer may be out of date\"";

/// Marks a response that already has the form that Kubernetes clients expect.
#[derive(Clone, Copy)]
struct FromAdapter;

/// The state of [`serve`].
#[derive(Clone)]
pub struct Adapter {
    api: ApiState,
    router: Router,
}

impl Adapter {
    pub fn new(api: &ApiState) -> Self {
        Self { api: api.clone(), router: kubeapi::router(api) }
    }
}

/// Authorises a request and gives it its actor. Returns the rights whose loss closes the connection. A watch of all
/// namespaces checks the roles in their projects itself.
pub fn admit_actor(state: &ClusterState, credential: &Actor, request: &mut Request, now: Timestamp) -> Result<Actor> {
    let impersonated = impersonate(state, credential, request, now)?;
    let (method, target) = (request.method().clone(), admit::custom::target(state, request.uri().path()));
    let caller = impersonated.as_ref().unwrap_or(credential);
    let (actor, mut held) = if let Some(target) = target.as_ref().filter(|_| caller.account().is_some()) {
        let asked = kubeapi::attributes(method.as_str(), target, request.uri().query().unwrap_or_default());
        (rules::admit_account(state, caller, target, &asked)?, stream_rights(state, caller, &asked))
    } else {
        let actor = rules::Request { method: method.as_str(), target: target.as_ref() }.admit(state, caller, now)?;
        (actor.clone(), actor)
    };
    request.extensions_mut().insert(actor);
    if let Some(target) = target {
        request.extensions_mut().insert(target);
    }
    if held.scope == NO_NAMESPACE {
        held.scope = ProjectScope::All;
    }
    if impersonated.is_some() { credential.in_scope(state, ProjectScope::All, now) } else { Ok(held) }
}

/// Returns the service account that the headers of a request ask to act as, and removes them.
fn impersonate(state: &ClusterState, credential: &Actor, request: &mut Request, now: Timestamp) -> Result<Option<Actor>> {
    let user = request.headers_mut().remove("impersonate-user");
    // Ignoring another such header could give the request more rights than its sender intends.
    let has_others = request.headers().keys().any(|name| name.as_str().starts_with("impersonate-"));
    if user.is_none() && !has_others {
        return Ok(None);
    }
    let user = user.as_ref().filter(|_| !has_others).and_then(|value| value.to_str().ok()).unwrap_or_default();
    credential.in_scope(state, ProjectScope::All, now)?.impersonate(state, user).map(Some)
}

/// Returns the rights of a service account whose loss closes its connection. They are remembered for as long as its pod runs, so
/// only streams that do not check them again have any, and they name no object unless a rule does.
fn stream_rights(state: &ClusterState, credential: &Actor, asked: &Attributes) -> Actor {
    let is_stream = matches!(asked.subresource.as_str(), "log" | "exec" | "attach" | "portforward" | "proxy")
        || asked.verb == "watch" && asked.is_for(Kind::Namespace);
    let any = || credential.for_request(state, &Attributes { name: String::new(), ..asked.clone() });
    let held = is_stream.then(|| any().or_else(|_| credential.for_request(state, asked)).ok());
    held.flatten().unwrap_or_else(|| credential.clone())
}

/// The middleware inside authorisation that passes the paths of Kubernetes to its API.
pub async fn serve(State(adapter): State<Adapter>, mut request: Request, next: Next) -> Response {
    if !is_kubernetes(request.uri().path()) {
        return next.run(request).await;
    }
    let is_dry_run = request.uri().query().is_some_and(|query| query.split('&').any(|pair| pair.starts_with("dryRun=")));
    let (is_read, may_create) = (request.method().is_safe(), creates(&request) && !is_dry_run);
    if let Some(actor) = request.extensions_mut().get_mut::<Actor>().filter(|actor| actor.scope == NO_NAMESPACE && !is_read) {
        if !may_create {
            return StatusCode::NOT_FOUND.into_response();
        }
        if let Err(error) = enter_system_namespace(&adapter.api, actor).await {
            return ApiError(error).into_response();
        }
    }
    // The documents of that API are rendered with local names.
    let mut response = Opaque(adapter.router.oneshot(request).await).into_response();
    response.extensions_mut().insert(FromAdapter);
    response
}

/// Whether a request creates its object if that is missing.
fn creates(request: &Request) -> bool {
    let is_apply = |kind: &HeaderValue| kind.as_bytes().starts_with(b"application/apply-patch");
    request.method() == Method::POST || request.headers().get(header::CONTENT_TYPE).is_some_and(is_apply)
}

/// Creates the project of the system namespace, and makes it the actor's scope.
async fn enter_system_namespace(api: &ApiState, actor: &mut Actor) -> Result<()> {
    let (projects, name) = (api.projects(), SYSTEM_NAMESPACE.parse::<Name>()?);
    let mut creator = if actor.is_admin() { actor.clone() } else { Actor::system("namespaces") };
    creator.scope = ProjectScope::All;
    let created = projects.put(&creator, &name, &ProjectRequest { create: true, ..ProjectRequest::default() }, false).await;
    // A parallel request may have created it.
    let project = projects.show(&creator, &name).map_err(|missing| created.err().unwrap_or(missing))?;
    *actor = actor.in_project(&api.cluster.state(), project.id, Timestamp(base::env::now_millis()))?;
    Ok(())
}

/// The middleware outside authorisation that turns the other middleware's refusals into `Status` objects.
pub async fn refusals_to_status(request: Request, next: Next) -> Response {
    if !is_kubernetes(request.uri().path()) {
        return next.run(request).await;
    }
    let (uri, is_creation) = (request.uri().clone(), creates(&request));
    let response = next.run(request).await;
    if response.extensions().get::<FromAdapter>().is_some() {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    let body = axum::body::to_bytes(body, REFUSAL_MAX_BYTES).await.unwrap_or_default();
    let error = serde_json::from_slice::<Error>(&body).unwrap_or_else(|_| Error::failed(parts.status.to_string()));
    let failure = match (parts.status, Target::parse(uri.path())) {
        (StatusCode::UNAUTHORIZED, _) => Failure::new(Reason::Unauthorized, error.message),
        (StatusCode::TOO_MANY_REQUESTS, _) => Failure::new(Reason::TooManyRequests, error.message),
        (StatusCode::NOT_FOUND, Some(target)) => match target.name.filter(|_| !is_creation || target.subresource.is_some()) {
            Some(name) => Failure::not_found(target.resource.kind, &name),
            None => Failure::not_found(Kind::Namespace, &target.namespace.unwrap_or_default()),
        },
        (StatusCode::FORBIDDEN, Some(Target { resource, name: Some(name), .. })) => {
            Failure { object: Some((resource.kind, name)), ..service::kubernetes::manifests::failure(error) }
        }
        _ => service::kubernetes::manifests::failure(error),
    };
    parts.headers.remove(header::CONTENT_LENGTH);
    (parts.headers, status_response(&failure)).into_response()
}

/// Puts the answer of one of several managers into the form that Kubernetes clients understand.
pub fn dispatched(answer: Result<Response>) -> Response {
    let mut response = answer.unwrap_or_else(|error| status_response(&service::kubernetes::manifests::failure(error)));
    if response.headers_mut().remove(STALE_HEADER).is_some() {
        response.headers_mut().append(header::WARNING, HeaderValue::from_static(STALE_WARNING));
    }
    response
}

fn status_response(failure: &Failure) -> Response {
    let status = StatusCode::from_u16(failure.reason.code()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    restricted((status, Json(failure.to_status())).into_response())
}
