//! Builds the HTTP responses of the Consul API: the status, the body, and the `X-Consul-*` headers.

use super::ApiCall;
use bytes::Bytes;
use discovery::filter::Filter;
use http::{HeaderName, HeaderValue, StatusCode, header};
use http_body_util::Full;
use hyper::Response;
use model::{Error, Kind, Result, error::sanitise_message};
use serde::Serialize;

const JSON: HeaderValue = HeaderValue::from_static("application/json");
const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
const INDEX: HeaderName = HeaderName::from_static("x-consul-index");
const HASH: HeaderName = HeaderName::from_static("x-consul-contenthash");
const LEADER: HeaderName = HeaderName::from_static("x-consul-knownleader");
const CONTACT: HeaderName = HeaderName::from_static("x-consul-lastcontact");

/// Whether a value matches the filter. Every value matches if there is no filter.
pub fn matches_filter(filter: Option<&Filter>, value: &impl Serialize) -> bool {
    filter.is_none_or(|filter| serde_json::to_value(value).is_ok_and(|value| filter.matches(&value)))
}

/// A response of the Consul API, before it is converted to HTTP.
pub struct Reply {
    status: StatusCode,
    kind: HeaderValue,
    body: Bytes,
    index: Option<u64>,
    hash: Option<HeaderValue>,
}

impl Reply {
    fn new(status: u16, kind: HeaderValue, body: Bytes) -> Self {
        Self {
            status: StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
            kind,
            body,
            index: None,
            hash: None,
        }
    }

    /// Creates a JSON reply, pretty-printed if the request has the `pretty` parameter.
    pub fn json<T: Serialize + ?Sized>(call: &ApiCall, value: &T) -> Result<Self> {
        let bytes = if call.has("pretty") { serde_json::to_vec_pretty(value) } else { serde_json::to_vec(value) };
        let bytes = bytes.map_err(|error| Error::failed(format!("the answer cannot be written as JSON: {error}")))?;
        Ok(Self::new(200, JSON, bytes.into()))
    }

    /// Creates a JSON array reply from the values that match the request's filter.
    pub fn list<T: Serialize>(call: &ApiCall, values: Vec<T>) -> Result<Self> {
        let filter = call.filter()?;
        Self::json(call, &values.iter().filter(|value| matches_filter(filter.as_ref(), value)).collect::<Vec<_>>())
    }

    /// Creates a reply whose body is these bytes, unencoded.
    pub fn raw(bytes: Vec<u8>) -> Self {
        Self::new(200, TEXT, bytes.into())
    }

    /// Creates a plain-text reply with this HTTP status.
    pub fn text(status: u16, text: impl Into<String>) -> Self {
        Self::new(status, TEXT, text.into().into())
    }

    /// Creates an HTML reply.
    pub fn html(text: String) -> Self {
        Self::new(200, HeaderValue::from_static("text/html; charset=utf-8"), text.into())
    }

    /// Creates a successful reply with an empty body.
    pub fn empty() -> Self {
        Self::new(200, JSON, Bytes::new())
    }

    /// Replaces the reply's HTTP status.
    pub fn with_status(mut self, status: StatusCode) -> Self {
        self.status = status;
        self
    }

    /// Sets the state index that is sent in the `X-Consul-Index` header.
    pub fn with_index(mut self, index: u64) -> Self {
        self.index = Some(index);
        self
    }

    /// Sets the content hash, which a client can use for a blocking query.
    pub fn with_hash(mut self, hash: &str) -> Self {
        self.hash = HeaderValue::from_str(hash).ok();
        self
    }

    /// Converts an error into the form that Consul clients expect: an HTTP status and a plain-text message.
    pub fn error(error: &Error) -> Self {
        let status = match error.kind {
            Kind::Usage => 400,
            Kind::NotFound => 404,
            Kind::NotAllowed => 403,
            Kind::Conflict => 409,
            _ => 500,
        };
        let hint = error.hint.as_ref().map(|hint| format!(" ({hint})")).unwrap_or_default();
        Self::text(status, sanitise_message(format!("{}{hint}", error.message)))
    }

    /// Converts the reply into an HTTP response. `last_contact_ms` is how long the manager has been unreachable, or 0 while it is
    /// connected.
    pub fn into_response(self, last_contact_ms: u64) -> Response<Full<Bytes>> {
        let mut response = Response::new(Full::new(self.body));
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, self.kind);
        headers.extend(self.hash.map(|hash| (HASH, hash)));
        if let Some(index) = self.index {
            headers.insert(INDEX, index.into());
            headers.insert(LEADER, HeaderValue::from_static(if last_contact_ms == 0 { "true" } else { "false" }));
            headers.insert(CONTACT, last_contact_ms.into());
        }
        response
    }
}
