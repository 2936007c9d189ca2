//! The HTTP client for a CA. It honours `Retry-After`, and distinguishes rate limits and outages from rejections.

use super::Failure;
use crate::web_request;
use base::sync::IgnorePoison as _;
use bytes::Bytes;
use http::{HeaderMap, Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Limited};
use instant_acme::{AccountBuilder, BodyWrapper, BytesResponse, HttpClient, Problem};
use model::{Error, Result, Span, Timestamp, resource::https::Acme};
use std::{
    pin::Pin,
    sync::{Arc, Mutex},
    time::Duration,
};

/// Longest wait for one response of the CA.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// Largest response in bytes. A certificate chain has a few thousand.
const BODY_MAX: usize = 1 << 20;
/// How often a request is repeated for a busy CA before the order fails.
const RETRIES_MAX: u32 = 3;
/// Longest `Retry-After` that a request waits for. A longer one fails the order, so that the orders of other hosts go on.
const RETRY_WAIT_MAX: Span = Span::seconds(30);

/// The CA is unreachable, overloaded or rate limiting. It has not evaluated the request.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unavailable(String);

/// A client that remembers the `Retry-After` of its last response, which the ACME library does not pass on. Clones share it.
#[derive(Clone)]
pub struct Transport {
    client: reqwest::Client,
    retry_after: Arc<Mutex<Option<Span>>>,
}

impl Transport {
    pub fn new(acme: &Acme) -> Result<Self> {
        let unusable =
            |error: reqwest::Error| Error::failed(format!("the CA's root cannot be used: {}", web_request::root_cause(&error)));
        let mut client = web_request::builder().timeout(REQUEST_TIMEOUT);
        if let Some(ca) = &acme.ca {
            client = client.tls_certs_only(reqwest::Certificate::from_pem_bundle(ca.as_bytes()).map_err(unusable)?);
        }
        Ok(Self { client: client.build().map_err(unusable)?, retry_after: Arc::default() })
    }

    pub fn account_builder(&self) -> AccountBuilder {
        instant_acme::Account::builder_with_http(Box::new(self.clone()))
    }

    /// The `Retry-After` of the last response.
    pub fn retry_after(&self) -> Option<Span> {
        *self.retry_after.lock().ignore_poison()
    }

    fn set_retry_after(&self, span: Option<Span>) {
        *self.retry_after.lock().ignore_poison() = span;
    }

    /// Adds the `Retry-After` of the last response to an error.
    pub fn failure(&self, error: Error) -> Failure {
        Failure { error, retry_after: self.retry_after() }
    }

    /// Sends one unsigned GET, and returns the body of a successful response.
    pub async fn get(&self, url: &str) -> Result<Bytes, Failure> {
        let response = self.send(self.client.get(url)).await.map_err(|error| Error::failed(error.0))?;
        match response.status().is_success() {
            true => Ok(response.into_body()),
            false => Err(self.failure(Error::failed(describe(&response)))),
        }
    }

    async fn send(&self, request: reqwest::RequestBuilder) -> Result<Response<Bytes>, Unavailable> {
        let unreachable = |cause: String| Unavailable(format!("cannot communicate with the CA: {cause}"));
        self.set_retry_after(None);
        let response = request.send().await.map_err(|error| unreachable(web_request::root_cause(&error)))?;
        let (mut head, body) = Response::<reqwest::Body>::from(response).into_parts();
        self.set_retry_after(parse_retry_after(&head.headers, Timestamp(base::env::now_millis())));
        // The ACME library adds `Retry-After` to a time without an overflow check, and panics if the value is huge.
        head.headers.remove(header::RETRY_AFTER);
        let body = Limited::new(body, BODY_MAX).collect().await.map_err(|error| unreachable(web_request::root_cause(&*error)))?;
        Ok(Response::from_parts(head, body.to_bytes()))
    }

    /// Sends a request, and repeats it while the CA asks for a short wait.
    ///
    /// A signed request is repeated unchanged. If the CA has consumed its nonce, it answers `badNonce`, and the library signs again.
    async fn send_with_retries(&self, request: Request<Bytes>) -> Result<Response<Bytes>, Unavailable> {
        let ((head, body), mut retries) = (request.into_parts(), 0);
        loop {
            let request = self.client.request(head.method.clone(), head.uri.to_string()).headers(head.headers.clone());
            let response = self.send(request.body(body.clone())).await?;
            if !is_unavailable(&response) {
                return Ok(response);
            }
            match self.retry_after().filter(|wait| *wait <= RETRY_WAIT_MAX && retries < RETRIES_MAX) {
                Some(wait) => tokio::time::sleep(wait.max(Span::seconds(1)).duration()).await,
                None => return Err(Unavailable(describe(&response))),
            }
            retries += 1;
        }
    }
}

impl HttpClient for Transport {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, instant_acme::Error>> + Send>> {
        let (transport, (head, body)) = (self.clone(), request.into_parts());
        Box::pin(async move {
            let Ok(body) = body.collect().await;
            let sent = transport.send_with_retries(Request::from_parts(head, body.to_bytes())).await;
            let (parts, body) = sent.map_err(|error| instant_acme::Error::Other(Box::new(error)))?.into_parts();
            Ok(BytesResponse { parts, body: Box::new(body) })
        })
    }
}

/// The problem document of a response (RFC 7807). Proxies in front of a CA send none.
fn problem(response: &Response<Bytes>) -> Option<Problem> {
    serde_json::from_slice(response.body()).ok()
}

fn is_unavailable(response: &Response<Bytes>) -> bool {
    let status = response.status();
    matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE)
        || status.is_server_error() && problem(response).is_none()
}

/// The status of a failed response, with the CA's own message.
fn describe(response: &Response<Bytes>) -> String {
    let detail = problem(response).and_then(|problem| problem.detail).map(|detail| format!(": {detail}"));
    format!("the CA answered {}{}", response.status(), detail.unwrap_or_default())
}

/// Reads `Retry-After` as seconds or as a date (RFC 9110, 10.2.3). A date is compared with the CA's own clock if it sent `Date`.
fn parse_retry_after(headers: &HeaderMap, now: Timestamp) -> Option<Span> {
    let text = |name: header::HeaderName| Some(headers.get(name)?.to_str().ok()?.trim()).filter(|text| !text.is_empty());
    let date = |text: &str| {
        let at = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(text).ok()?;
        u64::try_from(at.as_millisecond()).ok().map(Timestamp)
    };
    let value = text(header::RETRY_AFTER)?;
    if value.bytes().all(|byte| byte.is_ascii_digit()) {
        return Some(Span(value.parse().unwrap_or(u64::MAX).saturating_mul(1000)));
    }
    Some(date(value)?.since(text(header::DATE).and_then(date).unwrap_or(now)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_read_as_seconds_or_as_a_date() {
        let now = Timestamp::parse("2030-01-01T00:00:00Z").unwrap();
        for (value, date, millis) in [
            ("120", None, Some(120_000)),
            ("99999999999999999999999", None, Some(u64::MAX)),
            ("Tue, 01 Jan 2030 00:01:00 GMT", None, Some(60_000)),
            ("Tue, 01 Jan 2030 05:00:07 GMT", Some("Tue, 01 Jan 2030 05:00:00 GMT"), Some(7000)),
            ("Mon, 31 Dec 2029 00:00:00 GMT", None, Some(0)),
            ("-1", None, None),
            ("", None, None),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(header::RETRY_AFTER, value.parse().unwrap());
            if let Some(date) = date {
                headers.insert(header::DATE, date.parse().unwrap());
            }
            assert_eq!(parse_retry_after(&headers, now), millis.map(Span), "{value}");
        }
    }

    #[test]
    fn outages_and_rate_limits_are_distinguished_from_rejections() {
        let response = |status: u16, body: &'static str| Response::builder().status(status).body(Bytes::from(body)).unwrap();
        let (limited, gateway) = (response(429, r#"{"detail": "too many"}"#), response(502, "<html>"));
        assert!(is_unavailable(&limited) && is_unavailable(&gateway));
        assert_eq!(describe(&limited), "the CA answered 429 Too Many Requests: too many");
        assert_eq!(describe(&gateway), "the CA answered 502 Bad Gateway");
        assert!(!is_unavailable(&response(500, r#"{"detail": "no such certificate"}"#)));
        assert!(!is_unavailable(&response(409, r#"{"detail": "already replaced"}"#)));
    }
}
