//! The API handlers for blobs, uploads and manifests, used by other servers and by the cluster's registry. Responses and errors
//! follow the OCI distribution specification, so that the registry can forward them unchanged.

use super::worker_blobs::ReadableBlob;
use crate::{
    engine::context::AgentContext,
    http_api::{
        ApiQuery, AppState, Caller, file_copy,
        stream_limits::{StreamKind, StreamPermit},
    },
};
use axum::{
    body::{Body, to_bytes},
    extract::{FromRequestParts, Path, Request, State},
    http::{HeaderMap, HeaderName, Method, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use base::supervise::Scope;
use driver::{DriverError, image::BlobSource};
use model::{
    error::Error,
    image::registry::{Code, HeldManifest, MANIFEST_MAX, OciError, Runnable},
};
use serde::Deserialize;
use std::{
    fs::File,
    io::{self, Read, Seek as _, SeekFrom, Take},
    sync::Arc,
};
use wire::server::{Json, RegistryError};

/// The header that carries an upload's id, as in the Docker registry. The OCI specification has the id only in `Location`.
const UPLOAD_ID_HEADER: HeaderName = HeaderName::from_static("docker-upload-uuid");
/// The size in bytes of the chunks in which a blob is read and sent.
const CHUNK_SIZE: usize = 256 << 10;

type RegistryResult<T> = Result<T, RegistryError>;

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T, OciError> + Send + 'static) -> Result<T, OciError> {
    Scope::blocking(work).await.unwrap_or_else(|crashed| Err(OciError::new(Code::Unknown, crashed)))
}

/// Handles `GET /v1/blobs/{digest}`: returns the whole blob or one byte range. A `HEAD` request also protects the blob from
/// pruning for a while.
pub async fn blob(
    State(ctx): AppState,
    method: Method,
    ReadableBlob(digest): ReadableBlob,
    headers: HeaderMap,
) -> RegistryResult<Response> {
    let missing = |error: DriverError| OciError::new(Code::BlobUnknown, error.message);
    let opened = blocking(move || {
        let size = if method == Method::HEAD { ctx.drivers.content.size(&digest) } else { None };
        let file = ctx.drivers.images.blob(&digest).map_err(missing)?;
        let length = size.or_else(|| file.metadata().ok().map(|meta| meta.len())).unwrap_or_default();
        Ok((length, file))
    });
    let (length, mut file) = opened.await?;
    let all = [(header::CONTENT_TYPE, "application/octet-stream".to_owned()), (header::ACCEPT_RANGES, "bytes".to_owned())];
    let range = headers.get(header::RANGE).and_then(|range| range.to_str().ok()).and_then(|range| parse_range(range, length));
    let (status, from, to) = match range {
        None => (StatusCode::OK, 0, length),
        Some(Some((from, to))) => (StatusCode::PARTIAL_CONTENT, from, to),
        Some(None) => {
            let refused = RegistryError(OciError::new(Code::BlobUploadInvalid, format!("the blob has only {length} bytes")));
            return Ok(([(header::CONTENT_RANGE, format!("bytes */{length}"))], refused).into_response());
        }
    };
    file.seek(SeekFrom::Start(from)).map_err(|error| OciError::new(Code::Unknown, format!("cannot read the blob: {error}")))?;
    let stream = futures_util::stream::try_unfold(file.take(to - from), read_chunk);
    let mut answer =
        (status, all, [(header::CONTENT_LENGTH, (to - from).to_string())], Body::from_stream(stream)).into_response();
    if status == StatusCode::PARTIAL_CONTENT
        && let Ok(value) = format!("bytes {from}-{}/{length}", to - 1).parse()
    {
        answer.headers_mut().insert(header::CONTENT_RANGE, value);
    }
    Ok(answer)
}

/// Reads the next chunk of a blob, and returns it with the rest. Returns `None` at the end.
async fn read_chunk(mut rest: Take<File>) -> io::Result<Option<(Vec<u8>, Take<File>)>> {
    if rest.limit() == 0 {
        return Ok(None);
    }
    let read = Scope::blocking(move || {
        let mut chunk = Vec::with_capacity(CHUNK_SIZE);
        let length = rest.by_ref().take(CHUNK_SIZE as u64).read_to_end(&mut chunk)?;
        Ok((length > 0).then_some((chunk, rest)))
    });
    read.await.map_err(io::Error::other)?
}

/// Parses a `Range` header (RFC 9110, section 14.2) into a half-open range. Returns `None` if the header must be ignored, and
/// `Some(None)` if the range cannot be satisfied.
fn parse_range(text: &str, length: u64) -> Option<Option<(u64, u64)>> {
    let (first, last) = text.strip_prefix("bytes=")?.split_once('-')?;
    if first.is_empty() {
        let count: u64 = last.parse().ok()?;
        return Some((count > 0 && length > 0).then(|| (length.saturating_sub(count), length)));
    }
    let first: u64 = first.parse().ok()?;
    let end = if last.is_empty() { length } else { last.parse::<u64>().ok()?.saturating_add(1).min(length) };
    if !last.is_empty() && end <= first && first < length {
        return None;
    }
    Some((first < length).then_some((first, end)))
}

/// Handles `DELETE /v1/blobs/{digest}`.
pub async fn discard(State(ctx): AppState, Path(digest): Path<String>) -> RegistryResult<StatusCode> {
    let done = blocking(move || {
        let unknown = || OciError::new(Code::BlobUnknown, format!("there is no blob {digest}"));
        ctx.drivers.content.size(&digest).ok_or_else(unknown)?;
        ctx.drivers.content.discard(&digest)
    });
    done.await?;
    Ok(StatusCode::ACCEPTED)
}

/// Handles `POST /v1/uploads`: starts an upload.
pub async fn start_upload(State(ctx): AppState) -> RegistryResult<Response> {
    let upload = blocking(move || ctx.drivers.content.begin()).await?;
    Ok(progress_response(StatusCode::ACCEPTED, &upload, 0))
}

/// Handles `GET /v1/uploads/{upload}`: reports how many bytes have been received.
pub async fn upload_status(State(ctx): AppState, Path(upload): Path<String>) -> RegistryResult<Response> {
    let asked = upload.clone();
    let received = blocking(move || ctx.drivers.content.received(&asked)).await?;
    Ok(progress_response(StatusCode::NO_CONTENT, &upload, received))
}

/// Builds the response that reports an upload's progress. Its `Range` ends at the last byte received, or at 0 if the upload is
/// empty.
fn progress_response(status: StatusCode, upload: &str, received: u64) -> Response {
    let range = format!("0-{}", received.saturating_sub(1));
    (status, [(header::RANGE, range), (UPLOAD_ID_HEADER, upload.to_owned()), (header::CONTENT_LENGTH, "0".to_owned())])
        .into_response()
}

/// Returns the chunk's start offset from `Content-Range`, if that header is present. Fails if the range disagrees with
/// `Content-Length`.
fn chunk_offset(headers: &HeaderMap) -> Result<Option<u64>, OciError> {
    let Some(range) = headers.get(header::CONTENT_RANGE) else { return Ok(None) };
    let bad = || OciError::new(Code::BlobUploadInvalid, "the Content-Range is not <first byte>-<last byte>");
    let text = range.to_str().map_err(|_| bad())?;
    let text = text.strip_prefix("bytes ").unwrap_or(text);
    let (first, last) = text.split('/').next().and_then(|range| range.split_once('-')).ok_or_else(bad)?;
    let (first, last): (u64, u64) = (first.trim().parse().map_err(|_| bad())?, last.trim().parse().map_err(|_| bad())?);
    let length = headers.get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
    match last.checked_sub(first).map(|more| more.saturating_add(1)) {
        Some(declared) if length.is_none_or(|length| length == declared) => Ok(Some(first)),
        _ => Err(OciError::new(Code::BlobUploadInvalid, "the Content-Range does not match the length of the chunk")),
    }
}

/// Extracts the upload id from the path, and waits for a permit to receive a chunk.
pub struct UploadChunk(String, StreamPermit);

impl FromRequestParts<Arc<AgentContext>> for UploadChunk {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, ctx: &Arc<AgentContext>) -> Result<Self, Response> {
        let Path(upload) = Path::<String>::from_request_parts(parts, ctx).await.map_err(IntoResponse::into_response)?;
        let Caller(caller) = Caller::from_parts(parts);
        let turn = ctx.stream_limits.acquire(StreamKind::Uploads, &caller).await;
        let busy = |error: Error| RegistryError(OciError::new(Code::Toomanyrequests, error.message)).into_response();
        Ok(Self(upload, turn.map_err(busy)?))
    }
}

/// Handles `PATCH /v1/uploads/{upload}`: appends a chunk.
pub async fn append(
    State(ctx): AppState,
    UploadChunk(upload, _turn): UploadChunk,
    headers: HeaderMap,
    body: Body,
) -> RegistryResult<Response> {
    let at = chunk_offset(&headers)?;
    let (mut bytes, asked) = (file_copy::body_reader(&ctx.scope, body), upload.clone());
    let received = blocking(move || ctx.drivers.content.append(&asked, at, &mut bytes)).await?;
    Ok(progress_response(StatusCode::ACCEPTED, &upload, received))
}

/// The query that finishes an upload. It has the digest that the content must match.
#[derive(Deserialize)]
pub struct FinishQuery {
    #[serde(default)]
    digest: String,
}

/// Handles `PUT /v1/uploads/{upload}?digest=`: finishes an upload. The body may hold a last chunk.
pub async fn finish(
    State(ctx): AppState,
    UploadChunk(upload, _turn): UploadChunk,
    ApiQuery(wanted): ApiQuery<FinishQuery>,
    piece: Request,
) -> RegistryResult<StatusCode> {
    let at = chunk_offset(piece.headers())?;
    let mut bytes = file_copy::body_reader(&ctx.scope, piece.into_body());
    let done = blocking(move || {
        let content = &ctx.drivers.content;
        content.append(&upload, at, &mut bytes)?;
        content.finish(&upload, &wanted.digest)
    });
    done.await?;
    Ok(StatusCode::CREATED)
}

/// Handles `DELETE /v1/uploads/{upload}`: cancels an upload.
pub async fn cancel(State(ctx): AppState, Path(upload): Path<String>) -> RegistryResult<StatusCode> {
    blocking(move || ctx.drivers.content.cancel(&upload)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Handles `POST /v1/manifests`: stores a manifest byte for byte. A runnable image is unpacked immediately in the background, so
/// that its first container need not wait.
pub async fn put_manifest(State(ctx): AppState, headers: HeaderMap, body: Body) -> RegistryResult<Json<HeldManifest>> {
    let large = |_| OciError::new(Code::SizeInvalid, format!("a manifest has at most {} MiB", MANIFEST_MAX >> 20));
    let bytes = to_bytes(body, MANIFEST_MAX).await.map_err(large)?;
    let media_type = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default().to_owned();
    let content = Arc::clone(&ctx.drivers.content);
    let held = blocking(move || content.hold(&bytes, &media_type)).await?;
    if let Runnable::Image { digest, .. } = &held.runs {
        let (unpacking, digest) = (Arc::clone(&ctx), digest.clone());
        ctx.scope.job(async move { unpack(unpacking, digest).await });
    }
    Ok(Json(held))
}

/// A blob source that always fails. It is used for pushed images, whose blobs are all on this server already.
struct LocalOnly;

impl BlobSource for LocalOnly {
    fn open(&self, _image: &str, digest: &str) -> driver::Result<Box<dyn Read + Send>> {
        Err(DriverError::fatal(format!("{digest} is not on this server")))
    }
}

async fn unpack(ctx: Arc<AgentContext>, digest: String) {
    let Ok(_turn) = ctx.pulls.acquire().await else { return };
    let content = Arc::clone(&ctx.content).read_owned().await;
    let (images, asked) = (Arc::clone(&ctx.drivers.images), digest.clone());
    let unpacked = Scope::blocking(move || {
        let _content = content;
        images.ensure(&asked, &LocalOnly, &|_| {})
    });
    match unpacked.await.unwrap_or_else(|crashed| Err(DriverError::fatal(crashed))) {
        Ok(image) => {
            ctx.lock().images.insert(image.digest.clone(), Arc::new(image));
            ctx.dirty.wake();
            ctx.wake_all_workers();
        }
        // The user sees the error later, when a container is started from the image.
        Err(error) => tracing::warn!(digest, %error, "an image that was pushed cannot be unpacked"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_of_blobs() {
        assert_eq!(parse_range("bytes=0-", 10), Some(Some((0, 10))));
        assert_eq!(parse_range("bytes=3-5", 10), Some(Some((3, 6))));
        assert_eq!(parse_range("bytes=3-50", 10), Some(Some((3, 10))));
        assert_eq!(parse_range("bytes=-4", 10), Some(Some((6, 10))));
        assert_eq!(parse_range("bytes=-40", 10), Some(Some((0, 10))));
        assert_eq!(parse_range("bytes=10-", 10), Some(None));
        assert_eq!(parse_range("bytes=-0", 10), Some(None));
        for passed_over in ["bytes=5-3", "lines=1-2", "bytes=x-", "bytes=", "bytes=1-2,4-5"] {
            assert_eq!(parse_range(passed_over, 10), None, "{passed_over}");
        }
    }

    #[test]
    fn the_chunk_offset_is_read_from_content_range() {
        let headers = |range: &str, length: &str| {
            let pair = |name, value: &str| (name, value.parse().unwrap());
            HeaderMap::from_iter([pair(header::CONTENT_RANGE, range), pair(header::CONTENT_LENGTH, length)])
        };
        assert_eq!(chunk_offset(&HeaderMap::new()), Ok(None));
        assert_eq!(chunk_offset(&headers("0-9", "10")), Ok(Some(0)));
        assert_eq!(chunk_offset(&headers("bytes 10-19/*", "10")), Ok(Some(10)));
        for (range, length) in [("0-9", "9"), ("9-0", "10"), ("x", "1"), ("1-", "1")] {
            assert_eq!(chunk_offset(&headers(range, length)).unwrap_err().code, Code::BlobUploadInvalid, "{range}");
        }
    }
}
