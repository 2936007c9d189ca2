//! Serves the image routes of an earlier release, which had a slash where the current routes have a colon.
//!
//! The old paths are rewritten before routing. As routes of their own, they would hide images named `build` or `pull` from `GET`
//! and `DELETE`.

use api::path;
use axum::{
    Router,
    extract::Request,
    http::{HeaderName, HeaderValue, Method, Uri, header::LINK},
    middleware::{self, Next},
    response::Response,
};

/// The verbs of `POST /v1/images/{verb}`.
const IMAGE_VERBS: [&str; 6] = ["bootstrap", "build", "import", "prune", "pull", "push"];

/// The header that marks the response of a deprecated route (RFC 9745). Its value is the time of the release that deprecated the
/// routes.
pub const HEADER: (HeaderName, HeaderValue) = (HeaderName::from_static("deprecation"), HeaderValue::from_static("@1798298745"));

/// Adds the old image routes to the API.
pub fn with_old_paths(api: Router) -> Router {
    Router::new().fallback_service(api).layer(middleware::from_fn(rewrite))
}

/// Returns the current URI for a request to an old image route, or `None` for any other request.
fn successor(method: &Method, uri: &Uri) -> Option<Uri> {
    let verb = uri.path().strip_prefix(path::IMAGES)?.strip_prefix('/')?;
    if method != Method::POST || !IMAGE_VERBS.contains(&verb) {
        return None;
    }
    let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
    format!("{}:{verb}{query}", path::IMAGES).parse().ok()
}

async fn rewrite(mut request: Request, next: Next) -> Response {
    let Some(uri) = successor(request.method(), request.uri()) else { return next.run(request).await };
    let link = HeaderValue::from_str(&format!("<{}>; rel=\"successor-version\"", uri.path()));
    *request.uri_mut() = uri;
    let mut response = next.run(request).await;
    response.headers_mut().extend(link.ok().map(|link| (LINK, link)).into_iter().chain([HEADER]));
    response
}
