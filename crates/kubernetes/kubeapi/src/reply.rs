//! Builds responses.

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use kubeobject::{Failure, Reason};
use serde_json::Value;
use wire::server::Json;

/// The size at which a part of a streamed body is sent, in bytes.
pub const CHUNK_BYTES: usize = 64 * 1024;
/// The maximum number of warnings. Python's HTTP client accepts 100 headers.
const MAX_WARNINGS: usize = 50;
/// The maximum length of one warning, in characters.
const MAX_WARNING_CHARS: usize = 512;
/// The maximum size of all warnings in bytes. Another manager that forwards the response accepts 16 KiB of headers.
const MAX_WARNINGS_BYTES: usize = 8192;
const NO_CACHE: &str = "no-cache, private";

/// Returns a response whose body is JSON text.
pub fn text(status: StatusCode, body: Body) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, NO_CACHE)], body).into_response()
}

pub fn json(status: StatusCode, value: &Value) -> Response {
    text(status, value.to_string().into())
}

/// Returns a `Status` object. Its message can contain stored names, so the layer that knows the caller encodes it.
pub fn failure(failure: &Failure) -> Response {
    let status = StatusCode::from_u16(failure.reason.code()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    (status, [(header::CACHE_CONTROL, NO_CACHE)], Json(failure.to_status())).into_response()
}

pub fn not_allowed() -> Failure {
    Failure::new(Reason::MethodNotAllowed, "the server does not allow this method on the requested resource")
}

pub fn with_warnings(mut response: Response, warnings: &[String]) -> Response {
    let earlier = response.headers().get_all(header::WARNING);
    let (count, mut bytes) = (earlier.iter().count(), earlier.iter().map(HeaderValue::len).sum::<usize>());
    for (index, warning) in warnings.iter().enumerate() {
        let is_full = count + index >= MAX_WARNINGS || bytes > MAX_WARNINGS_BYTES;
        let text = if is_full { quote(&format!("further warnings omitted: {}", warnings.len() - index)) } else { quote(warning) };
        bytes += text.len();
        if let Ok(value) = HeaderValue::from_str(&text) {
            response.headers_mut().append(header::WARNING, value);
        }
        if is_full {
            break;
        }
    }
    response
}

/// Returns the value of a `Warning` header. Clients print it to a terminal, so it has only printable ASCII characters.
fn quote(warning: &str) -> String {
    let printable: String = warning.chars().take(MAX_WARNING_CHARS).map(|c| if c.is_ascii_graphic() { c } else { ' ' }).collect();
    format!("299 - \"{}\"", printable.replace('\\', "\\\\").replace('"', "\\\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_quoted_and_limited() {
        let response = with_warnings(Response::default(), &vec!["\"a\"\n\u{1b}\\".to_owned(); 60]);
        let values: Vec<_> = response.headers().get_all(header::WARNING).iter().map(|value| value.to_str().unwrap()).collect();
        assert_eq!(values[0], r#"299 - "\"a\"  \\""#);
        assert_eq!(values[MAX_WARNINGS..], [r#"299 - "further warnings omitted: 10""#]);
    }
}
