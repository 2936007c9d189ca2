//! Request and response bodies for handlers: size-limited JSON, errors with their HTTP status, and NDJSON streams.

use api::{
    Error, Result,
    image::registry::{OciError, OciErrorBody},
    spec::limits::REQUEST_BODY,
};
use axum::{
    extract::{FromRequest, Request},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _};
use http::{HeaderValue, StatusCode, header};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use serde::{Serialize, de::DeserializeOwned};
use std::time::Duration;
use tokio::sync::mpsc;

/// The timeout for a request's JSON body, counted from the end of its headers.
pub const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of NDJSON lines in one chunk.
const MAX_BATCH_LINES: usize = 256;
const NDJSON: HeaderValue = HeaderValue::from_static("application/x-ndjson");

/// An error as an HTTP response. The status follows from its kind, and the body is the error in JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError(pub Error);

impl From<Error> for ApiError {
    fn from(error: Error) -> Self {
        Self(error)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.0.kind.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        (status, axum::Json(self.0)).into_response()
    }
}

/// A registry error as an HTTP response, in the format of the OCI distribution specification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RegistryError(pub OciError);

impl From<OciError> for RegistryError {
    fn from(refusal: OciError) -> Self {
        Self(refusal)
    }
}

impl IntoResponse for RegistryError {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.0.code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        (status, axum::Json(OciErrorBody { errors: vec![self.0] })).into_response()
    }
}

/// An extractor for a JSON request body of at most [`REQUEST_BODY`] bytes. An empty body counts as `null`. Rejections are
/// user-facing errors.
pub struct Body<T>(pub T);

/// The error and HTTP status for a rejected request body.
pub struct BodyRejection(StatusCode, Error);

impl BodyRejection {
    fn too_large() -> Self {
        let error = Error::usage(format!("the request's body is too large: at most {} MiB are accepted", REQUEST_BODY >> 20));
        Self(StatusCode::PAYLOAD_TOO_LARGE, error)
    }
}

impl IntoResponse for BodyRejection {
    fn into_response(self) -> Response {
        let mut response = ApiError(self.1).into_response();
        *response.status_mut() = self.0;
        if self.0 == StatusCode::PAYLOAD_TOO_LARGE || self.0 == StatusCode::REQUEST_TIMEOUT {
            // The rest of the body will not be read, so the connection cannot be reused.
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        response
    }
}

impl<T: DeserializeOwned, S: Sync> FromRequest<S> for Body<T> {
    type Rejection = BodyRejection;

    async fn from_request(request: Request, _: &S) -> Result<Self, BodyRejection> {
        let body = request.into_body();
        if hyper::body::Body::size_hint(&body).lower() > REQUEST_BODY as u64 {
            return Err(BodyRejection::too_large());
        }
        let bytes = tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, REQUEST_BODY).collect()).await.map_err(|_| {
            let seconds = BODY_TIMEOUT.as_secs();
            BodyRejection(
                StatusCode::REQUEST_TIMEOUT,
                Error::usage(format!("the request's body did not arrive within {seconds} s")),
            )
        })?;
        let bytes = bytes.map_err(|error| match error.is::<LengthLimitError>() {
            true => BodyRejection::too_large(),
            false => BodyRejection(StatusCode::BAD_REQUEST, Error::usage(format!("the request's body broke off: {error}"))),
        })?;
        decode(&bytes.to_bytes()).map(Self).map_err(|error| BodyRejection(StatusCode::BAD_REQUEST, error))
    }
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    if bytes.is_empty() {
        return serde_json::from_str("null").map_err(|_| Error::usage("the request has no body: it needs one in JSON"));
    }
    api::primitives::text::json(bytes, "the request's body")
}

/// Converts a channel receiver into a stream, which ends when all senders are dropped.
pub fn receiver_stream<T>(receiver: mpsc::Receiver<T>) -> impl Stream<Item = T> {
    futures_util::stream::unfold(receiver, |mut receiver| async { receiver.recv().await.map(|value| (value, receiver)) })
}

/// Returns a response that streams each value as one line of JSON.
pub fn ndjson<T: Serialize + Send + 'static>(stream: impl Stream<Item = T> + Send + 'static) -> Response {
    batched_response(stream.map(|value| line(&value)))
}

/// Like [`ndjson`], but an error ends the stream. The client's [`crate::client::Lines`] returns that error unchanged.
pub fn ndjson_results<T: Serialize + Send + 'static>(stream: impl Stream<Item = Result<T>> + Send + 'static) -> Response {
    let lines = stream.scan(false, |failed, value| {
        let line = match value {
            _ if *failed => None,
            Ok(value) => Some(line(&value)),
            Err(error) => {
                *failed = true;
                Some(line(&error))
            }
        };
        std::future::ready(line)
    });
    batched_response(lines)
}

/// Builds a streaming response that sends all lines that are ready in one chunk. Otherwise each line would cost a system call and
/// a chunk on every server that relays it.
fn batched_response(lines: impl Stream<Item = Result<Bytes, serde_json::Error>> + Send + 'static) -> Response {
    let together = lines
        .ready_chunks(MAX_BATCH_LINES)
        .map(|lines| lines.into_iter().collect::<Result<Vec<Bytes>, _>>().map(|lines| lines.concat()));
    ([(header::CONTENT_TYPE, NDJSON)], axum::body::Body::from_stream(together)).into_response()
}

fn line<T: Serialize>(value: &T) -> Result<Bytes, serde_json::Error> {
    let mut line = serde_json::to_vec(value)?;
    line.push(b'\n');
    Ok(line.into())
}
