//! A parsed request to the Consul API, with accessors for its path, query parameters and body.

use super::body;
use bytes::Bytes;
use discovery::filter::Filter;
use http::{Method, header::ACCEPT, request};
use model::{Error, Result};
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use std::{net::IpAddr, time::Duration};

/// The maximum and the default wait time of a blocking query.
const WAIT: (Duration, Duration) = (Duration::from_secs(600), Duration::from_secs(300));

/// The headers that are equivalent to a query parameter, each with that parameter's name.
const PARAMETER_HEADERS: [(&str, &str); 2] = [("x-consul-namespace", "ns"), ("x-consul-partition", "partition")];

/// A parsed HTTP request to the Consul API.
pub struct ApiCall {
    pub method: Method,
    /// The percent-decoded path, without its leading slash.
    path: String,
    query: Vec<(String, String)>,
    /// Whether the `Accept` header asks for plain text.
    accepts_text: bool,
    pub body: Bytes,
    /// The client's IP address.
    pub from: IpAddr,
}

impl ApiCall {
    /// Parses the path, query and headers of a request.
    pub fn new(head: &request::Parts, body: Bytes, from: IpAddr) -> Self {
        let path = percent_decode_str(head.uri.path().trim_start_matches('/')).decode_utf8_lossy().into_owned();
        let query = head.uri.query().unwrap_or_default().split('&').filter(|part| !part.is_empty());
        let query = query.map(|part| part.split_once('=').unwrap_or((part, "")));
        let query = query.map(|(name, value)| (decode_parameter(name), decode_parameter(value)));
        let header = |name: &str| head.headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
        let from_headers =
            PARAMETER_HEADERS.iter().filter_map(|(name, parameter)| Some(((*parameter).to_owned(), header(name)?)));
        let query = query.chain(from_headers).collect();
        let accepts_text = head.headers.get(ACCEPT).is_some_and(|value| value.as_bytes().starts_with(b"text/plain"));
        Self { method: head.method.clone(), path, query, accepts_text, body, from: from.to_canonical() }
    }

    /// Returns the segments of the path, split at slashes.
    pub fn segments(&self) -> Vec<&str> {
        self.path.split('/').collect()
    }

    /// Returns the rest of the path after this many slashes. The result may itself contain slashes.
    pub fn path_after(&self, slashes: usize) -> &str {
        self.path.splitn(slashes + 1, '/').nth(slashes).unwrap_or_default()
    }

    /// Whether the method is `PUT` or `POST`, which this API treats alike.
    pub fn is_put(&self) -> bool {
        self.method == Method::PUT || self.method == Method::POST
    }

    /// Returns the first value of a query parameter. A parameter without a value yields an empty string.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.all(name).next()
    }

    /// Returns all values of a query parameter that may be repeated.
    pub fn all<'a, 'n>(&'a self, name: &'n str) -> impl Iterator<Item = &'a str> + use<'a, 'n> {
        self.query.iter().filter(move |(own, _)| own == name).map(|(_, value)| value.as_str())
    }

    /// Whether a boolean query parameter is set: it is present, and its value is not `false`, `f` or `0`.
    pub fn has(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| !["false", "f", "0"].iter().any(|no| no.eq_ignore_ascii_case(value)))
    }

    /// All query parameters with their values.
    pub fn parameters(&self) -> impl Iterator<Item = (&str, &str)> {
        self.query.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Parses the `filter` parameters into one filter that requires all of them to match.
    pub fn filter(&self) -> Result<Option<Filter>> {
        let filters = self.all("filter").filter(|text| !text.trim().is_empty()).map(Filter::parse).collect::<Result<Vec<_>>>()?;
        Ok((!filters.is_empty()).then_some(Filter::All(filters)))
    }

    /// Whether the client asks for plain text instead of JSON.
    pub fn wants_text(&self) -> bool {
        self.accepts_text || self.get("format").is_some_and(|format| format.eq_ignore_ascii_case("text"))
    }

    /// Parses a query parameter as a number, if it is present.
    pub fn number(&self, name: &str) -> Result<Option<u64>> {
        let parsed =
            self.get(name).map(|value| value.parse().map_err(|_| Error::usage(format!("{name}={value} is not a number"))));
        parsed.transpose()
    }

    /// For a blocking query, returns the index that the client has already seen, and how long to wait for a newer one.
    pub fn wait(&self) -> Result<Option<(u64, Duration)>> {
        // The `hash` parameter can be read as an index, because the content hash that this API returns is the service's last
        // modification index in hex.
        let hash = self.get("hash").and_then(|hash| u64::from_str_radix(hash, 16).ok());
        let index = if self.get("index") == Some("") { None } else { self.number("index")? };
        let Some(index) = hash.or(index).filter(|index| *index > 0) else { return Ok(None) };
        let wait = self.get("wait").map(body::parse_duration).transpose()?.filter(|wait| *wait > 0);
        Ok(Some((index, wait.map_or(WAIT.1, Duration::from_millis).min(WAIT.0))))
    }

    /// Parses the body as JSON. Field names may be in any case, because clients in different languages write them differently.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T> {
        body::parse_body(&self.body)
    }

    /// Returns the error for a method and path that this API does not have.
    pub fn unknown_route(&self) -> Error {
        Error::not_found(format!("there is no {} /{} here", self.method, self.path))
    }
}

/// Decodes the name or the value of a query parameter, in which `+` stands for a space.
fn decode_parameter(text: &str) -> String {
    percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plus_is_a_space_only_in_the_query() {
        let (head, ()) = http::Request::get("/v1/kv/a+b%20%c3%A9%zz%FF?a+b=c+%2B%26%").body(()).unwrap().into_parts();
        let call = ApiCall::new(&head, Bytes::new(), IpAddr::from([127, 0, 0, 1]));
        assert_eq!(call.path, "v1/kv/a+b é%zz\u{fffd}");
        assert_eq!(call.query, [("a b".to_owned(), "c +&%".to_owned())]);
    }
}
