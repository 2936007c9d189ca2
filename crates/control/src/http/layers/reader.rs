//! Has the responses to a request encoded for its caller.

use admit::Actor;
use api::{Error, reader::Reader};
use axum::{
    extract::Request,
    http::header::CONTENT_LENGTH,
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use wire::server::Json;

/// The maximum number of bytes read from the body of an agent's error.
const ERROR_MAX_BYTES: usize = 1 << 20;

/// The middleware. It runs after authorisation. Only the routes for joining and signing in have no actor.
pub async fn select(request: Request, next: Next) -> Response {
    let reader = request.extensions().get::<Actor>().map_or(Reader::TRUSTED, Actor::reader);
    wire::server::with_reader(reader, next.run(request)).await
}

/// Passes an agent's response on. An error is encoded again, because an agent uses stored names.
pub async fn relay(response: Response) -> Response {
    if !response.status().is_client_error() && !response.status().is_server_error() {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    let body = axum::body::to_bytes(body, ERROR_MAX_BYTES).await.unwrap_or_default();
    parts.headers.remove(CONTENT_LENGTH);
    match serde_json::from_slice::<Error>(&body) {
        Ok(error) => (parts, Json(error)).into_response(),
        Err(_) => (parts, body).into_response(),
    }
}
