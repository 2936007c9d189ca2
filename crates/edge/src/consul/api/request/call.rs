//! A request as the parts of the API read it.

use super::body;
use api::{Error, Result};
use bytes::Bytes;
use discovery::filter::Filter;
use http::{Method, header::ACCEPT, request};
use serde::de::DeserializeOwned;
use std::{net::IpAddr, time::Duration};

/// Longest time that a client may wait for news, and the time when it does not say how long.
const WAIT: (Duration, Duration) = (Duration::from_secs(600), Duration::from_secs(300));

/// Headers that stand for a query parameter.
const PARAMETER_HEADERS: [(&str, &str); 2] = [("x-consul-namespace", "ns"), ("x-consul-partition", "partition")];

/// A request.
pub struct ApiCall {
    /// What is to be done.
    pub method: Method,
    /// Decoded, without the slash before it.
    path: String,
    query: Vec<(String, String)>,
    /// Whether the `Accept` header asks for plain text.
    accepts_text: bool,
    /// What came with it.
    pub body: Bytes,
    /// Whose request it is.
    pub from: IpAddr,
}

impl ApiCall {
    /// Reads a request's head.
    pub fn new(head: &request::Parts, body: Bytes, from: IpAddr) -> Self {
        let path = percent_decode(head.uri.path().trim_start_matches('/'), false);
        let query = head.uri.query().unwrap_or_default().split('&').filter(|part| !part.is_empty());
        let query = query.map(|part| part.split_once('=').unwrap_or((part, "")));
        let query = query.map(|(name, value)| (percent_decode(name, true), percent_decode(value, true)));
        let header = |name: &str| head.headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
        let from_headers =
            PARAMETER_HEADERS.iter().filter_map(|(name, parameter)| Some(((*parameter).to_owned(), header(name)?)));
        let query = query.chain(from_headers).collect();
        let accepts_text = head.headers.get(ACCEPT).is_some_and(|value| value.as_bytes().starts_with(b"text/plain"));
        Self { method: head.method.clone(), path, query, accepts_text, body, from: from.to_canonical() }
    }

    /// Parts of the path between slashes.
    pub fn segments(&self) -> Vec<&str> {
        self.path.split('/').collect()
    }

    /// The path behind so many slashes, whatever is in it.
    pub fn path_after(&self, slashes: usize) -> &str {
        self.path.splitn(slashes + 1, '/').nth(slashes).unwrap_or_default()
    }

    /// Whether something new is to be put there.
    pub fn is_put(&self) -> bool {
        self.method == Method::PUT || self.method == Method::POST
    }

    /// A field of the query; empty when it has no value.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.all(name).next()
    }

    /// A field that may come several times.
    pub fn all<'a, 'n>(&'a self, name: &'n str) -> impl Iterator<Item = &'a str> + use<'a, 'n> {
        self.query.iter().filter(move |(own, _)| own == name).map(|(_, value)| value.as_str())
    }

    /// Whether a field is there that says yes by being there.
    pub fn has(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| !["false", "f", "0"].iter().any(|no| no.eq_ignore_ascii_case(value)))
    }

    /// All query parameters with their values.
    pub fn parameters(&self) -> impl Iterator<Item = (&str, &str)> {
        self.query.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// The `filter` parameters, all of which have to hold.
    pub fn filter(&self) -> Result<Option<Filter>> {
        let filters = self.all("filter").filter(|text| !text.trim().is_empty()).map(Filter::parse).collect::<Result<Vec<_>>>()?;
        Ok((!filters.is_empty()).then_some(Filter::All(filters)))
    }

    /// Whether the client asks for plain text instead of JSON.
    pub fn wants_text(&self) -> bool {
        self.accepts_text || self.get("format").is_some_and(|format| format.eq_ignore_ascii_case("text"))
    }

    /// A field that is a number.
    pub fn number(&self, name: &str) -> Result<Option<u64>> {
        let parsed = self.get(name).map(|value| value.parse().map_err(|_| Error::usage(format!("{name}={value} is no number"))));
        parsed.transpose()
    }

    /// The index behind which there must be news, and how long that may take.
    pub fn wait(&self) -> Result<Option<(u64, Duration)>> {
        // A content hash is the index at which the service last changed.
        let hash = self.get("hash").and_then(|hash| u64::from_str_radix(hash, 16).ok());
        let index = if self.get("index") == Some("") { None } else { self.number("index")? };
        let Some(index) = hash.or(index).filter(|index| *index > 0) else { return Ok(None) };
        let wait = self.get("wait").map(body::parse_duration).transpose()?.filter(|wait| *wait > 0);
        Ok(Some((index, wait.map_or(WAIT.1, Duration::from_millis).min(WAIT.0))))
    }

    /// The body as what clients send: any case of letters, whatever the language of the client likes.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T> {
        body::parse_body(&self.body)
    }

    /// "There is no such thing in this API".
    pub fn unknown_route(&self) -> Error {
        Error::not_found(format!("there is no {} /{} here", self.method, self.path))
    }
}

/// Text with its `%20`, and with `+` for a space where that is usual.
pub fn percent_decode(text: &str, plus: bool) -> String {
    if !text.contains(['%', '+']) {
        return text.to_owned();
    }
    let (mut out, bytes, mut at) = (Vec::with_capacity(text.len()), text.as_bytes(), 0);
    while let Some(byte) = bytes.get(at) {
        let hex = text.get(at + 1..at + 3).and_then(|hex| u8::from_str_radix(hex, 16).ok());
        match (byte, hex) {
            (b'%', Some(value)) => {
                out.push(value);
                at += 2;
            }
            (b'+', _) if plus => out.push(b' '),
            _ => out.push(*byte),
        }
        at += 1;
    }
    String::from_utf8_lossy(&out).into_owned()
}
