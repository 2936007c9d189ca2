//! Calls to the manager's router. Each request is built anew, so it has no rights but those of its token.

use api::{Error, Result};
use axum::{
    Router,
    body::Body,
    extract::{ConnectInfo, Request},
    http::{HeaderMap, StatusCode, header},
    response::IntoResponse as _,
};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::net::SocketAddr;
use tower::ServiceExt as _;
use wire::identity::Principal;

const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// The API as one browser may use it.
#[derive(Clone)]
pub struct Connection {
    pub router: Router,
    pub token: Option<String>,
    pub project: Option<String>,
    /// The browser's address, for the audit log and the rate limits.
    pub address: Option<SocketAddr>,
}

/// A whole response.
#[derive(Clone)]
pub struct Reply {
    pub status: StatusCode,
    headers: HeaderMap,
    body: Bytes,
}

impl Connection {
    /// Sends a request. An error response is returned as `Ok`.
    pub async fn send(&self, method: &str, path: &str, body: &Value) -> Result<Reply> {
        let request = self.request(method, path, body)?;
        let (parts, body) = self.router.clone().oneshot(request).await.into_response().into_parts();
        let body = axum::body::to_bytes(body, MAX_RESPONSE_BYTES).await;
        let body = body.map_err(|error| Error::unreachable(format!("the manager's response broke off: {error}")))?;
        Ok(Reply { status: parts.status, headers: parts.headers, body })
    }

    fn request(&self, method: &str, path: &str, body: &Value) -> Result<Request> {
        let mut request = Request::builder().method(method).uri(path).extension(Principal::Anonymous);
        request = request.header(header::CONTENT_TYPE, "application/json");
        if let Some(token) = &self.token {
            request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
        }
        if let Some(project) = &self.project {
            request = request.header(api::project::HEADER, project);
        }
        if let Some(address) = self.address {
            request = request.extension(ConnectInfo(address));
        }
        let body = if body.is_null() { Body::empty() } else { Body::from(body.to_string()) };
        request.body(body).map_err(|error| Error::usage(format!("the request cannot be sent: {error}")))
    }
}

impl Reply {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns the body, or the API's error.
    pub fn content(&self) -> Result<&[u8]> {
        if self.status.is_success() {
            return Ok(if self.body.is_empty() && !self.is_stream() { &b"null"[..] } else { &self.body[..] });
        }
        Err(error_in(&self.body, format!("the manager answered with {}", self.status)))
    }

    pub fn is_stream(&self) -> bool {
        self.header("content-type").is_some_and(|kind| kind.contains("ndjson"))
    }

    pub fn json<T: DeserializeOwned>(&self) -> Result<T> {
        decode(self.content()?)
    }

    pub fn lines<T: DeserializeOwned>(&self) -> Result<Vec<T>> {
        self.content()?.split(|byte| *byte == b'\n').filter(|line| !line.trim_ascii().is_empty()).map(decode).collect()
    }
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    serde_json::from_slice(bytes).map_err(|error| error_in(bytes, format!("the manager's response is not understood: {error}")))
}

fn error_in(bytes: &[u8], otherwise: String) -> Error {
    serde_json::from_slice(bytes).unwrap_or_else(|_| Error::failed(otherwise))
}
