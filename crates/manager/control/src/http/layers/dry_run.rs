//! Refuses a dry run on a route that has none, whose handler would ignore the parameter and make the change.

use crate::http::{openapi, query::DryRun};
use api::Error;
use axum::{
    extract::{Query, Request},
    http::header::UPGRADE,
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use wire::server::ApiError;

/// The middleware. It runs inside authorisation, so a dry run needs the same rights as the change.
pub async fn refuse_unsupported(request: Request, next: Next) -> Response {
    if let Some(error) = refusal(&request) {
        return ApiError(error).into_response();
    }
    let is_asked = Query::<DryRun>::try_from_uri(request.uri()).is_ok_and(|query| query.dry_run);
    cluster::audit::mark_dry_run(is_asked && !request.method().is_safe());
    next.run(request).await
}

fn refusal(request: &Request) -> Option<Error> {
    // An invalid or repeated value, such as `dry_run=1`, must not lead to the change either.
    if Query::<DryRun>::try_from_uri(request.uri()).is_ok_and(|query| !query.dry_run) {
        return None;
    }
    let (method, path) = (request.method(), request.uri().path());
    if kubeobject::path::is_kubernetes(path) {
        // Over a WebSocket, `exec` is a GET.
        let may_change = !method.is_safe() || request.headers().contains_key(UPGRADE);
        return may_change.then(|| Error::usage("the Kubernetes API takes dryRun=All, not dry_run; nothing was changed"));
    }
    // A request without an operation has no handler either.
    if method.is_safe() || openapi::find(method.as_str(), path)?.accepts_dry_run() {
        return None;
    }
    Some(
        Error::usage(format!("{method} {path} has no dry run; nothing was changed"))
            .hint("to make the change, leave dry_run out"),
    )
}
