//! What goes back: a status, a body, and what Consul says of its state in headers.

use super::ApiCall;
use api::{Error, Kind, Result, error::sanitise_message};
use bytes::Bytes;
use discovery::filter::Filter;
use http::{HeaderName, HeaderValue, StatusCode, header};
use http_body_util::Full;
use hyper::Response;
use serde::Serialize;

const JSON: HeaderValue = HeaderValue::from_static("application/json");
const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
const INDEX: HeaderName = HeaderName::from_static("x-consul-index");
const HASH: HeaderName = HeaderName::from_static("x-consul-contenthash");
const LEADER: HeaderName = HeaderName::from_static("x-consul-knownleader");
const CONTACT: HeaderName = HeaderName::from_static("x-consul-lastcontact");

/// Whether a value passes a filter. Every value passes when there is no filter.
pub fn matches_filter(filter: Option<&Filter>, value: &impl Serialize) -> bool {
    filter.is_none_or(|filter| serde_json::to_value(value).is_ok_and(|value| filter.matches(&value)))
}

/// An answer.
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

    /// A value.
    pub fn json<T: Serialize + ?Sized>(call: &ApiCall, value: &T) -> Result<Self> {
        let bytes = if call.has("pretty") { serde_json::to_vec_pretty(value) } else { serde_json::to_vec(value) };
        let bytes = bytes.map_err(|error| Error::failed(format!("the answer cannot be written as JSON: {error}")))?;
        Ok(Self::new(200, JSON, bytes.into()))
    }

    /// Those values of a list that the query's filter lets through.
    pub fn list<T: Serialize>(call: &ApiCall, values: Vec<T>) -> Result<Self> {
        let filter = call.filter()?;
        Self::json(call, &values.iter().filter(|value| matches_filter(filter.as_ref(), value)).collect::<Vec<_>>())
    }

    /// Bytes as they are.
    pub fn raw(bytes: Vec<u8>) -> Self {
        Self::new(200, TEXT, bytes.into())
    }

    /// A sentence.
    pub fn text(status: u16, text: impl Into<String>) -> Self {
        Self::new(status, TEXT, text.into().into())
    }

    /// A page.
    pub fn html(text: String) -> Self {
        Self::new(200, HeaderValue::from_static("text/html; charset=utf-8"), text.into())
    }

    /// It was done, and there is nothing to say.
    pub fn empty() -> Self {
        Self::new(200, JSON, Bytes::new())
    }

    /// The same with another status.
    pub fn with_status(mut self, status: StatusCode) -> Self {
        self.status = status;
        self
    }

    /// The same, true at this index.
    pub fn with_index(mut self, index: u64) -> Self {
        self.index = Some(index);
        self
    }

    /// The same with a content hash, which a client can wait on.
    pub fn with_hash(mut self, hash: &str) -> Self {
        self.hash = HeaderValue::from_str(hash).ok();
        self
    }

    /// Why not, as Consul's clients expect it: a status and a sentence.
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

    /// As it is sent, by an endpoint that has not heard of the manager for so many milliseconds.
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
