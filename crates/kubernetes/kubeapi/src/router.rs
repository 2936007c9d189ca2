//! Dispatches requests by path and method, and serves discovery, OpenAPI and the health checks.

use std::sync::Arc;

use admit::access::Actor;
use axum::Router;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use base::supervise::Scope;
use kubeobject::{Failure, Kind, Reason, Result, custom::Definition, discovery, openapi, path::Target, resource::Origin, schema};
use service::{Services, kubernetes::namespace_view::Namespaces};

use crate::write::{header_text, read_body, read_change};
use crate::{Call, accounts, cache::Cache, present::Presenter, read, reply, reviews, scale, streams, watch, write};

#[derive(Clone)]
struct Api {
    services: Arc<Services>,
    cache: Cache,
}

/// Returns the Kubernetes API. A request for a resource must be authorised already, and have its [`Actor`] as an extension.
/// The caller must pass each response to [`wire::server::encode_for`].
pub fn router(services: &Services) -> Router {
    Router::new().fallback(handle).with_state(Api { services: Arc::new(services.clone()), cache: Cache::default() })
}

async fn handle(State(api): State<Api>, request: Request) -> Response {
    let target = request.extensions().get::<Target>();
    let deprecation = target.and_then(|target| kubeobject::custom::deprecation(target.definition.as_ref()?, target.resource));
    let (result, mut warnings) =
        service::kubernetes::manifests::with_webhook_warnings(std::pin::pin!(dispatch(api, request))).await;
    warnings.extend(deprecation);
    reply::with_warnings(result.unwrap_or_else(|failure| reply::failure(&failure)), &warnings)
}

async fn dispatch(Api { services, cache }: Api, request: Request) -> Result<Response> {
    let (path, accept) = (request.uri().path().to_owned(), header_text(request.headers(), header::ACCEPT).to_owned());
    let is_read = [Method::GET, Method::HEAD].contains(request.method());
    // A definition can appear while a request is on its way, so only the target that was authorised counts.
    let Some(target) = request.extensions().get::<Target>().cloned() else {
        let definitions = Namespaces::read(&services).definitions();
        let response = document(path, accept, definitions).await?;
        return if is_read { Ok(response) } else { Err(reply::not_allowed()) };
    };
    let actor = request.extensions().get::<Actor>().cloned().ok_or_else(|| Failure::new(Reason::Unauthorized, "Unauthorized"))?;
    let query = form_urlencoded::parse(request.uri().query().unwrap_or_default().as_bytes()).into_owned().collect();
    let call = Call { services, actor, target: target.clone(), query };
    if target.subresource.as_deref() == Some("proxy")
        && !target.watch
        && matches!(target.resource.kind, Kind::Pod | Kind::Service)
    {
        return Box::pin(crate::proxy::serve(call, request)).await;
    }
    let verb = verb(&call, request.method()).ok_or_else(reply::not_allowed)?;
    let (kind, name) = (target.resource.kind, target.name.as_deref().unwrap_or_default());
    match (target.subresource.as_deref(), verb) {
        (Some(subresource), _) if !has_subresource(&target, subresource) => {
            Err(Failure::new(Reason::NotFound, format!("Roost does not serve this subresource of {}", target.resource.plural)))
        }
        (None, _) | (Some("status" | "ephemeralcontainers"), "get" | "update" | "patch")
            if discovery::verbs(target.resource).contains(&verb) =>
        {
            serve_resource(&cache, Presenter::new(call, &accept)?, verb, request).await
        }
        (Some("log"), "get") | (Some("exec" | "attach" | "portforward"), "get" | "create") => streams::serve(call, request).await,
        (Some("token"), "create") => accounts::request_token(&call, name, read_body(request).await?).await,
        (Some("eviction"), "create") => write::evict(&call, name, read_body(request).await?).await,
        (Some("scale"), "get") => scale::get(&cache, &call, name).await,
        (Some("scale"), "update" | "patch") => scale::update(&cache, &call, name, read_change(request).await?).await,
        // Helm can remove a release that failed on an APIService only if that is reported as missing.
        (None, "delete") if kind == Kind::APIService => Err(Failure::not_found(kind, name)),
        (None, _) if matches!(kind, Kind::ResourceQuota | Kind::LimitRange) => {
            let remedy = "set the quotas and default limits of the project (see: roost project --help)";
            Err(Failure::new(Reason::MethodNotAllowed, format!("{} are read-only in Roost: {remedy}", target.resource.plural)))
        }
        (None, _) => {
            let verbs = discovery::verbs(target.resource).join(", ");
            let message = format!("Roost does not support {verb} for the kind {}, only {verbs}", kind.as_str());
            Err(Failure::new(Reason::MethodNotAllowed, message))
        }
        _ => Err(reply::not_allowed()),
    }
}

async fn serve_resource(cache: &Cache, presenter: Presenter, verb: &str, request: Request) -> Result<Response> {
    let call = &presenter.call;
    let name = call.target.name.as_deref().unwrap_or_default();
    if verb == "delete"
        && let Some(response) = accounts::delete_provided(call, name)
    {
        return Ok(response);
    }
    match verb {
        "get" => read::get(cache, &presenter, name).await,
        "list" => {
            let page = read::Page::select(cache, call).await?;
            Ok(page.respond(presenter))
        }
        "watch" => watch::serve(cache, presenter).await,
        "delete" => write::delete(cache, &presenter, name, read_body(request).await?).await,
        "deletecollection" => write::delete_collection(cache, presenter, read_body(request).await?).await,
        _ if call.target.resource.kind == Kind::TokenReview => accounts::review_token(call, read_body(request).await?).await,
        _ if call.target.resource.origin == Origin::Review => {
            Ok(reply::json(StatusCode::CREATED, &reviews::answer(call, read_body(request).await?)?))
        }
        _ => write::store(cache, &presenter, request).await,
    }
}

/// Returns the verb that a method has on a path, as discovery names it.
fn verb(call: &Call, method: &Method) -> Option<&'static str> {
    let target = &call.target;
    Some(match (method.as_str(), target.name.is_some()) {
        ("GET", is_named) if target.watch || (!is_named && call.flag("watch")) => "watch",
        ("GET", true) => "get",
        ("GET", false) => "list",
        _ if target.watch || (target.resource.is_namespaced && target.namespace.is_none()) => return None,
        ("POST", is_named) if !is_named || target.subresource.is_some() => "create",
        ("PUT", true) => "update",
        ("PATCH", true) => "patch",
        ("DELETE", true) => "delete",
        ("DELETE", false) => "deletecollection",
        _ => return None,
    })
}

fn has_subresource(target: &Target, subresource: &str) -> bool {
    if let Some(definition) = &target.definition {
        return definition.subresource(target.resource, subresource).is_some();
    }
    let kind = target.resource.kind;
    match subresource {
        "log" | "exec" | "attach" | "portforward" | "eviction" | "ephemeralcontainers" => kind == Kind::Pod,
        "token" => kind == Kind::ServiceAccount,
        "scale" => kind.is_scalable(),
        "status" => schema::of(kind.preferred()).is_some_and(|node| node.field("status").is_some()),
        _ => false,
    }
}

/// Answers a path that names no resource.
async fn document(path: String, accept: String, definitions: Vec<Definition>) -> Result<Response> {
    let response = if matches!(path.trim_end_matches('/').trim_end_matches("/ping"), "/healthz" | "/livez" | "/readyz") {
        Some("ok".into_response())
    } else if path.starts_with("/openapi/") {
        let built = Scope::blocking(move || openapi::document(&path, &accept, kubemap::fields::describe, &definitions)).await;
        let built = built.map_err(|why| Failure::new(Reason::InternalError, why))?;
        built.map(|(content_type, bytes)| ([(header::CONTENT_TYPE, content_type)], bytes).into_response())
    } else if let Some((content_type, document)) = discovery::aggregated(&path, &accept, &definitions) {
        Some(([(header::CONTENT_TYPE, content_type), (header::VARY, "Accept")], document.to_string()).into_response())
    } else {
        discovery::document(&path, &definitions).map(|document| reply::json(StatusCode::OK, &document))
    };
    response.ok_or_else(|| {
        let hint = "`kubectl api-resources` lists what it serves";
        Failure::new(Reason::NotFound, format!("the server could not find the requested resource: {hint}"))
    })
}
