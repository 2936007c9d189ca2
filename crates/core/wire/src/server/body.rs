//! Request and response bodies for handlers: size-limited JSON, errors with their HTTP status, and NDJSON streams.
//!
//! A handler returns its content unencoded. The code that knows the caller passes a reader to [`encode_for`], and there is no
//! default. A router that returns any of these responses, even only errors, therefore needs [`for_reader`] or a layer of its own.

use axum::{
    Extension, Router,
    extract::{FromRequest, Request},
    middleware::{self, Next},
    response::{IntoResponse, Response},
};
use base::sync::IgnorePoison as _;
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _};
use http::{HeaderValue, StatusCode, header};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use model::{
    Error, Result,
    image::registry::{OciError, OciErrorBody},
    reader::Reader,
    spec::limits::REQUEST_BODY,
};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::sync::mpsc;

/// The timeout for a request's JSON body, counted from the end of its headers.
pub const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of NDJSON lines in one chunk.
const MAX_BATCH_LINES: usize = 256;
/// The maximum number of rows in one chunk of a JSON array.
const MAX_BATCH_ROWS: usize = 1000;
const JSON: HeaderValue = HeaderValue::from_static("application/json");
const NDJSON: HeaderValue = HeaderValue::from_static("application/x-ndjson");

/// Turns the value or the stream that a handler returned into the body for one reader.
type Encoder = Box<dyn FnOnce(Reader) -> serde_json::Result<axum::body::Body> + Send>;

/// The extension that holds a response's content until [`encode_for`] takes it. An extension must be `Clone` and `Sync`.
#[derive(Clone)]
struct Unencoded(Arc<Mutex<Option<Encoder>>>);

/// Returns a response that has no content until [`encode_for`] names its reader. If it is sent without that, its body fails.
fn unencoded(content_type: HeaderValue, encoder: Encoder) -> Response {
    // The length is unknown, so a router that the response passes through sets no `Content-Length`.
    let failing = futures_util::stream::iter([Err::<Bytes, &str>("the response was not encoded for a reader")]);
    let mut response = Response::new(axum::body::Body::from_stream(failing));
    response.headers_mut().insert(header::CONTENT_TYPE, content_type);
    response.extensions_mut().insert(Unencoded(Arc::new(Mutex::new(Some(encoder)))));
    response
}

/// Encodes the content of a response for `reader`. This is the only way to get a body from [`Json`], the errors and the streams
/// of this module. Any other response, and one that is encoded already, is returned unchanged.
pub fn encode_for(reader: Reader, mut response: Response) -> Response {
    let Some(Unencoded(content)) = response.extensions_mut().remove::<Unencoded>() else { return response };
    let Some(encoder) = content.lock().ignore_poison().take() else { return response };
    match encoder(reader) {
        Ok(body) => {
            *response.body_mut() = body;
            response.extensions_mut().insert(Cleared(()));
            response
        }
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

/// Makes a router encode all its responses for one reader. Routes and layers that are added afterwards are not affected.
pub fn for_reader(reader: Reader, router: Router) -> Router {
    router.layer(middleware::from_fn(
        move |request: Request, next: Next| async move { encode_for(reader, next.run(request).await) },
    ))
}

/// A JSON response. It keeps its value until [`encode_for`] names the reader.
pub struct Json<T>(pub T);

impl<T: Serialize + Send + 'static> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        let Self(value) = self;
        unencoded(JSON, Box::new(move |reader: Reader| reader.to_vec(&value).map(axum::body::Body::from)))
    }
}

/// Marks a response whose body was encoded for its reader, or is [`Opaque`]. Only this module can create the mark.
#[derive(Clone, Copy)]
pub struct Cleared(());

/// A response whose body is sent as it is, because it is a user's own data or was filtered in another way.
pub struct Opaque<T>(pub T);

impl<T: IntoResponse> IntoResponse for Opaque<T> {
    fn into_response(self) -> Response {
        (Extension(Cleared(())), self.0).into_response()
    }
}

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
        (status, Json(self.0)).into_response()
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
        (status, Json(OciErrorBody { errors: vec![self.0] })).into_response()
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
        let bytes = read_body(request).await?;
        decode(&bytes).map(Self).map_err(|error| BodyRejection(StatusCode::BAD_REQUEST, error))
    }
}

async fn read_body(request: Request) -> Result<Bytes, BodyRejection> {
    let body = request.into_body();
    if hyper::body::Body::size_hint(&body).lower() > REQUEST_BODY as u64 {
        return Err(BodyRejection::too_large());
    }
    let bytes = tokio::time::timeout(BODY_TIMEOUT, Limited::new(body, REQUEST_BODY).collect()).await.map_err(|_| {
        let seconds = BODY_TIMEOUT.as_secs();
        BodyRejection(StatusCode::REQUEST_TIMEOUT, Error::usage(format!("the request's body did not arrive within {seconds} s")))
    })?;
    let bytes = bytes.map_err(|error| match error.is::<LengthLimitError>() {
        true => BodyRejection::too_large(),
        false => BodyRejection(StatusCode::BAD_REQUEST, Error::usage(format!("the request's body broke off: {error}"))),
    })?;
    Ok(bytes.to_bytes())
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    if bytes.is_empty() {
        return model::json::from_str("null").map_err(|_| Error::usage("the request has no body: it needs one in JSON"));
    }
    model::primitives::text::json(bytes, "the request's body")
}

/// Converts a channel receiver into a stream, which ends when all senders are dropped.
pub fn receiver_stream<T>(receiver: mpsc::Receiver<T>) -> impl Stream<Item = T> {
    futures_util::stream::unfold(receiver, |mut receiver| async { receiver.recv().await.map(|value| (value, receiver)) })
}

/// Returns a response with one JSON array. The rows of a long array are built and encoded only as fast as the client reads them.
pub fn json_array<T: Serialize + Send + 'static>(rows: impl Iterator<Item = T> + Send + 'static) -> Response {
    let mut rows = rows.fuse();
    let first: Vec<T> = rows.by_ref().take(MAX_BATCH_ROWS).collect();
    if first.len() < MAX_BATCH_ROWS {
        return Json(first).into_response();
    }
    unencoded(JSON, Box::new(move |reader: Reader| Ok(array_body(reader, first.into_iter().chain(rows)))))
}

/// Builds a streaming body with a JSON array of at least one row.
fn array_body<T: Serialize + Send + 'static>(reader: Reader, rows: impl Iterator<Item = T> + Send + 'static) -> axum::body::Body {
    let chunks = futures_util::stream::iter(rows.enumerate()).chunks(MAX_BATCH_ROWS).then(move |rows| async move {
        tokio::task::yield_now().await;
        rows.into_iter().try_fold(Vec::new(), |mut chunk, (index, row)| {
            chunk.push(if index == 0 { b'[' } else { b',' });
            chunk.extend(reader.to_vec(&row)?);
            serde_json::Result::Ok(chunk)
        })
    });
    axum::body::Body::from_stream(chunks.chain(futures_util::stream::iter([Ok(b"]".to_vec())])))
}

/// Returns a response that streams each value as one line of JSON.
pub fn ndjson<T: Serialize + Send + 'static>(stream: impl Stream<Item = T> + Send + 'static) -> Response {
    unencoded(NDJSON, Box::new(move |reader: Reader| Ok(batched_body(stream.map(move |value| line(reader, &value))))))
}

/// Like [`ndjson`], but an error ends the stream. The client's [`crate::client::Lines`] returns that error unchanged.
pub fn ndjson_results<T: Serialize + Send + 'static>(stream: impl Stream<Item = Result<T>> + Send + 'static) -> Response {
    unencoded(NDJSON, Box::new(move |reader: Reader| Ok(results_body(reader, stream))))
}

fn results_body<T: Serialize + Send + 'static>(
    reader: Reader,
    stream: impl Stream<Item = Result<T>> + Send + 'static,
) -> axum::body::Body {
    let lines = stream.scan(false, move |failed, value| {
        let line = match value {
            _ if *failed => None,
            Ok(value) => Some(line(reader, &value)),
            Err(error) => {
                *failed = true;
                Some(line(reader, &error))
            }
        };
        std::future::ready(line)
    });
    batched_body(lines)
}

/// Builds a streaming body that sends all lines that are ready in one chunk. Otherwise each line would cost a system call and a
/// chunk on every server that relays it.
fn batched_body(lines: impl Stream<Item = Result<Bytes, serde_json::Error>> + Send + 'static) -> axum::body::Body {
    let together = lines
        .ready_chunks(MAX_BATCH_LINES)
        .map(|lines| lines.into_iter().collect::<Result<Vec<Bytes>, _>>().map(|lines| lines.concat()));
    axum::body::Body::from_stream(together)
}

fn line<T: Serialize>(reader: Reader, value: &T) -> Result<Bytes, serde_json::Error> {
    let mut line = reader.to_vec(value)?;
    line.push(b'\n');
    Ok(line.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::image::ImageConfig;
    use tower::ServiceExt as _;

    const STORED_NAME: &str = "0p3fa91c--web";

    fn stored() -> (&'static str, ImageConfig) {
        (STORED_NAME, ImageConfig { env: vec!["KEY=hunter2".to_owned()], ..ImageConfig::default() })
    }

    /// Returns a response of each form that can hold a view.
    fn views() -> [Response; 4] {
        [
            Json(stored()).into_response(),
            json_array((0..MAX_BATCH_ROWS).map(|_| stored())),
            ndjson(futures_util::stream::iter([stored()])),
            ndjson_results(futures_util::stream::iter([Ok(stored())])),
        ]
    }

    async fn text(response: Response) -> String {
        String::from_utf8(response.into_body().collect().await.unwrap().to_bytes().to_vec()).unwrap()
    }

    #[tokio::test]
    async fn a_response_without_a_reader_has_no_content() {
        for response in views().into_iter().chain([ApiError(Error::not_found(STORED_NAME)).into_response()]) {
            assert!(response.extensions().get::<Cleared>().is_none());
            assert!(response.into_body().frame().await.unwrap().is_err());
        }
    }

    #[tokio::test]
    async fn the_first_reader_that_is_named_decides_what_is_shown() {
        for (first, second) in [(Reader::TRUSTED, Reader::RESTRICTED), (Reader::RESTRICTED, Reader::TRUSTED)] {
            for response in views() {
                let text = text(encode_for(second, encode_for(first, response))).await;
                assert!(text.contains("KEY="), "{text}");
                assert_eq!([text.contains("hunter2"), text.contains(STORED_NAME)], [first == Reader::TRUSTED; 2], "{text}");
            }
        }
    }

    #[tokio::test]
    async fn an_error_keeps_its_status_and_gets_no_wrong_length_from_an_inner_router() {
        let inner: Router = Router::new().fallback(|| async { ApiError(Error::not_found(STORED_NAME)) });
        let router = for_reader(Reader::RESTRICTED, Router::new().fallback_service(inner));
        let response = router.oneshot(Request::new(axum::body::Body::empty())).await.unwrap();
        assert_eq!(response.status(), StatusCode::NOT_FOUND);
        let length =
            response.headers().get(header::CONTENT_LENGTH).map(|value| value.to_str().unwrap().parse::<usize>().unwrap());
        let text = text(response).await;
        assert!(length.is_none_or(|length| length == text.len()), "{length:?}");
        assert_eq!(serde_json::from_str::<Error>(&text).unwrap().message, model::Name::MASKED);
    }

    #[tokio::test]
    async fn an_array_of_any_length_is_valid_json() {
        for length in [0, 1, 999, 1000, 1001, 60_000] {
            let bytes = encode_for(Reader::TRUSTED, json_array(0..length)).into_body().collect().await.unwrap().to_bytes();
            assert_eq!(serde_json::from_slice::<Vec<u32>>(&bytes).unwrap(), Vec::from_iter(0..length));
        }
    }

    #[tokio::test]
    async fn rows_that_the_client_has_not_read_are_not_built() {
        let rows = (0..100_000).inspect(|row| assert!(*row <= MAX_BATCH_ROWS));
        let first =
            encode_for(Reader::TRUSTED, json_array(rows)).into_body().frame().await.unwrap().unwrap().into_data().unwrap();
        assert!(first.starts_with(b"[0,1,"));
    }
}
