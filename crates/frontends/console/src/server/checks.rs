//! The checks that keep other sites from using a browser's session, and the headers of every response.

use api::{Error, Result, cluster::console::LOOPBACK_HOST};
use axum::{
    extract::Request,
    http::{HeaderMap, HeaderValue, uri::Authority},
};

const HEADERS: [(&str, &str); 6] = [
    ("content-security-policy", "default-src 'none'; frame-ancestors 'none'"),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];

pub fn is_loopback(host: &str) -> bool {
    [LOOPBACK_HOST, "localhost", "127.0.0.1", "::1"].contains(&host)
}

/// Checks a request's host and origin, and returns the host. Any port is accepted, because a tunnel may change it.
pub fn admit(request: &Request, is_own_host: &dyn Fn(&str) -> bool) -> Result<String> {
    let header = |name: &str| request.headers().get(name).map(|value| value.to_str().unwrap_or_default());
    let authority = request.uri().authority().map(Authority::as_str).or(header("host")).unwrap_or_default();
    let host = authority.parse::<Authority>().ok().map(|parsed| parsed.host().trim_matches(['[', ']']).to_ascii_lowercase());
    let host = host.filter(|host| is_loopback(host) || is_own_host(host)).ok_or_else(|| {
        Error::not_allowed("the console is not served under this name").hint("allow a name with: roost ui --host <name>")
    })?;
    let is_same_origin = match (header("sec-fetch-site"), header("origin").and_then(|origin| origin.split_once("://"))) {
        (Some(site), _) => site == "same-origin",
        (None, Some((scheme, origin))) => origin.eq_ignore_ascii_case(authority) && (scheme == "https" || is_loopback(&host)),
        (None, None) => false,
    };
    if is_same_origin || (request.method().is_safe() && header("upgrade").is_none()) {
        return Ok(host);
    }
    Err(Error::not_allowed("the request does not come from a page of the console"))
}

/// Adds the headers that a response has not set itself.
pub fn add_headers(headers: &mut HeaderMap) {
    for (name, value) in HEADERS {
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
}
