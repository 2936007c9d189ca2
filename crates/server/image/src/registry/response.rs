//! An HTTP response whose body is read with blocking calls, outside the async runtime.

use super::{
    failure::{Attempt, Failure, root_cause},
    headers,
};
use crate::error::{Error, Result};
use bytes::Bytes;
use reqwest::{
    Response, StatusCode, Url,
    header::{AsHeaderName, DATE, RETRY_AFTER},
};
use std::{
    io::{self, Read},
    time::Duration,
};
use tokio::runtime::Handle;

/// The timeout for the next chunk of a response body.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of bytes of an error body that are searched for a message.
const ERROR_BODY_MAX: u64 = 64 << 10;

/// An HTTP response whose headers have arrived. The body is read through `Read`.
pub struct Reply {
    response: Response,
    /// The sender's name for messages, such as `registry ghcr.io`.
    peer: String,
    runtime: Handle,
    /// The part of the body that has arrived and was not read yet.
    pending: Bytes,
}

impl Reply {
    pub const fn new(response: Response, peer: String, runtime: Handle) -> Self {
        Self { response, peer, runtime, pending: Bytes::new() }
    }

    pub fn status(&self) -> StatusCode {
        self.response.status()
    }

    /// Returns the final URL, after redirects.
    pub fn url(&self) -> &Url {
        self.response.url()
    }

    /// Returns all values of a header, skipping those that are not valid text.
    pub fn headers(&self, name: impl AsHeaderName) -> impl Iterator<Item = &str> {
        self.response.headers().get_all(name).into_iter().filter_map(|value| value.to_str().ok())
    }

    /// The first value of a header.
    pub fn header(&self, name: impl AsHeaderName) -> Option<&str> {
        self.headers(name).next()
    }

    /// Resolves a `Location` or `Link` target against the response's URL.
    pub fn resolve(&self, target: &str) -> Result<Url> {
        headers::resolve(self.url(), target).ok_or_else(|| Error::content(format!("{} refers to an invalid URL", self.peer)))
    }

    /// The whole body, which may have at most `limit` bytes. `what` names it in the error.
    pub fn bytes(mut self, limit: u64, what: &str) -> Attempt<Vec<u8>> {
        let mut bytes = Vec::new();
        match (&mut self).take(limit + 1).read_to_end(&mut bytes) {
            Err(error) if error.kind() == io::ErrorKind::TimedOut => Err(Failure::no_response(error.to_string())),
            Err(error) => Err(Failure::connection_lost(error.to_string())),
            Ok(read) if read as u64 > limit => {
                Err(Error::content(format!("{} sent {what} of more than {limit} bytes", self.peer)).into())
            }
            Ok(_) => Ok(bytes),
        }
    }

    /// Returns the message from an error body, with `secret` masked.
    pub fn message(self, secret: Option<&str>) -> Option<String> {
        let mut body = Vec::new();
        // Ignore read errors, so that the status is reported even if the body is truncated.
        let _ = self.take(ERROR_BODY_MAX).read_to_end(&mut body);
        headers::error_message(&body, secret)
    }

    /// Converts a response with an unexpected status to a failure.
    pub fn into_failure(self, secret: Option<&str>) -> Failure {
        let wait =
            self.header(RETRY_AFTER).and_then(|wait| headers::retry_after(wait, self.header(DATE), base::env::now_millis()));
        let (peer, status) = (self.peer.clone(), self.status());
        Failure::from_status(&peer, status, self.message(secret), wait)
    }
}

impl Read for Reply {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.pending.is_empty() {
            let response = &mut self.response;
            match self.runtime.block_on(async { tokio::time::timeout(READ_TIMEOUT, response.chunk()).await }) {
                Ok(Ok(Some(piece))) => self.pending = piece,
                Ok(Ok(None)) => return Ok(0),
                Ok(Err(error)) => {
                    return Err(io::Error::other(format!(
                        "the answer of {} broke off: {}",
                        self.peer,
                        root_cause(&error.without_url())
                    )));
                }
                Err(_) => {
                    let message = format!("{} sent nothing for {} s", self.peer, READ_TIMEOUT.as_secs());
                    return Err(io::Error::new(io::ErrorKind::TimedOut, message));
                }
            }
        }
        let part = self.pending.split_to(self.pending.len().min(into.len()));
        into.get_mut(..part.len()).unwrap_or_default().copy_from_slice(&part);
        Ok(part.len())
    }
}
