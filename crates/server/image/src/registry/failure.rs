//! Classifies failed registry requests: chooses the error message, and decides whether a retry can help.

use crate::error::Error;
use model::{Reason, error::sanitise_message};
use reqwest::StatusCode;
use rustls::{AlertDescription, CertificateError};
use std::{error::Error as StdError, io, time::Duration};

/// The outcome of one attempt.
pub type Attempt<T> = Result<T, Failure>;

/// When a failed request is sent again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// The same request would fail again.
    Never,
    /// Retry only during a pull or push, where completed work would be lost. Otherwise report the error immediately.
    DuringTransfer,
    /// Retry after the next pause of the backoff schedule.
    Soon,
    /// Retry after the delay that the server requested.
    After(Duration),
}

/// The failure causes that decide whether to fall back between HTTPS and plain HTTP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The host name does not resolve.
    NoAddress,
    /// The peer answered a TLS handshake with something else.
    NotTls,
    /// The peer accepted the connection but did not respond in time.
    NoResponse,
    /// Any other cause.
    Other,
}

/// The resolver's error for a name that has only denied addresses.
#[derive(Debug, thiserror::Error)]
#[error("the address is denied")]
pub struct DeniedAddress;

/// A failed attempt at a registry request: its error, and whether to retry.
#[derive(Debug)]
pub struct Failure {
    /// The error that is reported if this attempt is the last.
    pub error: Error,
    pub retry: Retry,
    pub cause: Cause,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::new(error, Retry::Never)
    }
}

impl Failure {
    const fn new(error: Error, retry: Retry) -> Self {
        Self { error, retry, cause: Cause::Other }
    }

    /// Creates the failure for a peer whose address must not be contacted.
    pub fn denied(peer: &str) -> Self {
        let remedy = "an administrator can allow it: roost registry add HOST:PORT";
        Error::Request(sanitise_message(format!("{peer} has an internal address, which is closed to projects; {remedy}"))).into()
    }

    /// Creates the failure for a connection that broke during a request.
    pub fn connection_lost(message: String) -> Self {
        Self::new(Error::Remote(sanitise_message(message)), Retry::Soon)
    }

    /// Creates the failure for a connected peer that stopped responding.
    pub fn no_response(message: String) -> Self {
        Self { cause: Cause::NoResponse, ..Self::new(Error::Remote(sanitise_message(message)), Retry::DuringTransfer) }
    }

    /// Creates the failure for a response with an unexpected status. `peer` names the sender, and `wait` comes from the
    /// `Retry-After` header.
    pub fn from_status(peer: &str, status: StatusCode, message: Option<String>, wait: Option<Duration>) -> Self {
        let reason = status.canonical_reason().map(|reason| format!(" ({reason})")).unwrap_or_default();
        let message = message.map(|message| format!(": {message}")).unwrap_or_default();
        let text = sanitise_message(format!("{peer} answered with status {}{reason}{message}", status.as_u16()));
        match is_temporary(status) {
            true => Self::new(Error::Remote(text), wait.map_or(Retry::Soon, Retry::After)),
            false => Error::Request(text).into(),
        }
    }

    /// Creates the failure for a request that got no response. The message never quotes the URL, whose query may contain a
    /// signature.
    pub fn from_request_error(peer: &str, error: reqwest::Error) -> Self {
        let error = error.without_url();
        if find::<DeniedAddress>(&error).is_some() {
            return Self::denied(peer);
        }
        if let Some(tls) = find::<rustls::Error>(&error) {
            return Self::from_tls_error(peer, tls);
        }
        let text = sanitise_message(format!("{peer} does not answer: {}", root_cause(&error)));
        if error.is_builder() {
            return Error::request(format!("a request to {peer} cannot be made: {}", root_cause(&error))).into();
        }
        if error.is_dns() {
            return Self { cause: Cause::NoAddress, ..Self::new(Error::Unreachable(text), Retry::DuringTransfer) };
        }
        if !error.is_connect() {
            return Self::connection_lost(text);
        }
        if error.is_timeout() {
            return Self::new(Error::Unreachable(format!("{peer} does not answer")), Retry::DuringTransfer);
        }
        match find::<io::Error>(&error).map(io::Error::kind) {
            // The host is reachable but the service is not listening, as during a restart.
            Some(io::ErrorKind::ConnectionRefused) => Self::new(Error::Remote(text), Retry::DuringTransfer),
            Some(io::ErrorKind::ConnectionReset | io::ErrorKind::ConnectionAborted) => Self::connection_lost(text),
            Some(io::ErrorKind::UnexpectedEof | io::ErrorKind::BrokenPipe) => Self::connection_lost(text),
            // There is no route, or a proxy refuses the tunnel.
            _ => Self::new(Error::Unreachable(text), Retry::DuringTransfer),
        }
    }

    fn from_tls_error(peer: &str, error: &rustls::Error) -> Self {
        let text = match error {
            rustls::Error::InvalidMessage(_) => {
                let message = format!("{peer} does not speak TLS: allow plain HTTP with --insecure");
                let error = Error::rejected(Reason::InsecureRegistry, message);
                return Self { cause: Cause::NotTls, ..error.into() };
            }
            rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::Other(_)) => {
                let message = format!(
                    "the certificate of {peer} is self-signed or from an unknown CA: skip the check with --insecure, or trust it: roost registry add {peer} --ca FILE"
                );
                return Error::rejected(Reason::InsecureRegistry, message).into();
            }
            rustls::Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. }) => {
                format!("the certificate of {peer} has expired, or this server's clock is wrong")
            }
            rustls::Error::InvalidCertificate(why) => format!("the certificate of {peer} is not valid: {why}"),
            rustls::Error::AlertReceived(AlertDescription::CertificateRequired) => {
                format!(
                    "{peer} requires a client certificate: put client.cert and client.key into its directory in /etc/docker/certs.d"
                )
            }
            rustls::Error::AlertReceived(AlertDescription::InternalError) | rustls::Error::DecryptError => {
                return Self::connection_lost(format!("TLS with {peer} failed: {error}"));
            }
            _ => format!("TLS with {peer} failed: {error}"),
        };
        Error::request(text).into()
    }
}

/// Whether a status reports a temporary condition: a timeout, a rate limit, or a server error other than 501 and 505.
pub fn is_temporary(status: StatusCode) -> bool {
    matches!(status.as_u16(), 408 | 429) || (status.is_server_error() && !matches!(status.as_u16(), 501 | 505))
}

/// The next error in a chain. `io::Error::source` skips the error that it wraps, so that one is taken from `get_ref`.
fn next_cause<'a>(error: &'a (dyn StdError + 'static)) -> Option<&'a (dyn StdError + 'static)> {
    match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
        Some(inner) => Some(inner),
        None => error.source(),
    }
}

/// The innermost error of a type in a chain of causes.
fn find<'a, E: StdError + 'static>(error: &'a (dyn StdError + 'static)) -> Option<&'a E> {
    std::iter::successors(Some(error), |error| next_cause(*error)).filter_map(|error| error.downcast_ref()).last()
}

/// Returns the message of the innermost cause. The outer errors only state that a request failed.
pub fn root_cause(error: &(dyn StdError + 'static)) -> String {
    let cause = std::iter::successors(Some(error), |error| next_cause(*error)).last().unwrap_or(error);
    let text = cause.to_string().to_lowercase();
    text.split(" (os error").next().unwrap_or_default().to_owned()
}
