//! The console's router: it checks each request, finds its session, and passes it to a screen, an action or a stream.

mod actions;
mod checks;
mod live;
mod pages;
mod session;
#[cfg(test)]
mod tests;

use crate::{
    context::{Connection, Context, Parameters, parameters},
    screens,
};
use api::{Error, Result};
use axum::{
    Router,
    extract::{ConnectInfo, Request, State},
    http::{HeaderValue, Method, StatusCode, header},
    response::{IntoResponse as _, Response},
};
use session::Cookie;
use std::{net::SocketAddr, sync::Arc, time::Duration};

/// The largest form of a caller who has not signed in.
const MAX_SIGN_IN_BYTES: usize = 16 << 10;
const FORM_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone)]
struct Console {
    api: Router,
    is_own_host: Arc<dyn Fn(&str) -> bool + Send + Sync>,
}

/// Returns the console on top of the manager's API. It answers for loopback names, and for the hosts that `is_own_host` accepts.
pub fn router(api: Router, is_own_host: Arc<dyn Fn(&str) -> bool + Send + Sync>) -> Router {
    Router::new().fallback(handle).with_state(Console { api, is_own_host })
}

async fn handle(State(console): State<Console>, request: Request) -> Response {
    let mut response = dispatch(console, request).await.unwrap_or_else(|error| pages::plain_error(&error));
    checks::add_headers(response.headers_mut());
    response
}

async fn dispatch(console: Console, request: Request) -> Result<Response> {
    let cookie = Cookie { is_secure: !checks::is_loopback(&checks::admit(&request, &*console.is_own_host)?) };
    let address = request.extensions().get::<ConnectInfo<SocketAddr>>().map(|peer| peer.0);
    let connection = Connection { router: console.api, token: cookie.read(request.headers()), project: None, address };
    let (method, path) = (request.method().clone(), request.uri().path().to_owned());
    match (method.as_str(), path.as_str()) {
        ("GET" | "HEAD", _) if path.starts_with("/assets/") || path == "/favicon.ico" => asset(&path, &request),
        ("GET", "/sign-in") => Ok(session::page(&connection, StatusCode::OK).await),
        ("POST", "/sign-in") => session::sign_in(connection, cookie, &form(request, MAX_SIGN_IN_BYTES).await?).await,
        ("POST", "/sign-in/sso") => session::start_sso(&connection).await,
        ("POST", "/sign-out") => Ok(session::sign_out(&connection, cookie).await),
        ("GET" | "HEAD" | "POST", _) => with_session(connection, &path, request).await,
        _ => Ok(StatusCode::METHOD_NOT_ALLOWED.into_response()),
    }
}

async fn with_session(connection: Connection, path: &str, request: Request) -> Result<Response> {
    let mut query = parameters(request.uri().query().unwrap_or_default().as_bytes());
    // Only fragments repeat the nonce of their page. A document always gets a new one.
    let nonce = query.remove("nonce").filter(|text| text.bytes().all(|byte| byte.is_ascii_alphanumeric())).unwrap_or_default();
    query.remove("intent");
    let is_post = request.method() == Method::POST;
    if let Some(page) = path.strip_prefix("/live").filter(|_| connection.token.is_some()) {
        return live::stream(connection, page, query, nonce);
    }
    let session = match session::find(&connection).await {
        Ok(Some(reply)) => reply.json()?,
        Ok(None) if is_post => return Ok(StatusCode::FORBIDDEN.into_response()),
        Ok(None) => return Ok(session::page(&connection, StatusCode::FORBIDDEN).await),
        Err(error) if is_post => return Ok(actions::failure(&nonce, "", &error)),
        Err(error) => return Err(error),
    };
    let mut cx = Context::new(connection, session, path, query);
    if path.starts_with("/stream/") {
        cx.role()?;
        return screens::streams::serve(cx, request).await;
    }
    let action = path.strip_prefix("/do/").and_then(|id| screens::actions().find(|action| action.id == id));
    Ok(match action {
        Some(action) if is_post => match form(request, api::spec::limits::REQUEST_BODY).await {
            Ok(posted) => {
                cx.posted = posted;
                actions::submit(cx, action, &nonce).await
            }
            Err(error) => actions::failure(&nonce, "", &error),
        },
        Some(action) => actions::show(cx, action).await,
        None if is_post => StatusCode::METHOD_NOT_ALLOWED.into_response(),
        None => pages::document(&cx, &pages::nonce(), pages::build(&cx).await),
    })
}

async fn form(request: Request, limit: usize) -> Result<Parameters> {
    match tokio::time::timeout(FORM_TIMEOUT, axum::body::to_bytes(request.into_body(), limit)).await {
        Ok(Ok(bytes)) => Ok(parameters(&bytes)),
        _ => Err(Error::usage(format!("the form is incomplete, or larger than {} KiB", limit >> 10))),
    }
}

fn asset(path: &str, request: &Request) -> Result<Response> {
    let asset = web::assets::find(path).ok_or_else(|| Error::not_found("there is no such file"))?;
    let is_versioned = request.uri().query().and_then(|query| query.strip_prefix("v=")) == Some(asset.etag.trim_matches('"'));
    let caching = [
        (header::ETAG, asset.etag),
        (header::CACHE_CONTROL, if is_versioned { "max-age=31536000, immutable" } else { "no-cache" }),
    ];
    if request.headers().get(header::IF_NONE_MATCH).is_some_and(|known| known.as_bytes() == asset.etag.as_bytes()) {
        return Ok((StatusCode::NOT_MODIFIED, caching).into_response());
    }
    let mut response = (caching, [(header::CONTENT_TYPE, asset.content_type)], asset.bytes).into_response();
    if asset.is_gzipped {
        response.headers_mut().insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    Ok(response)
}
