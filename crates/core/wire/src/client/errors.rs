//! Converts broken connections and HTTP error responses into user-facing errors.

use super::endpoint::{Call, Endpoint};
use crate::connection::tls::explain_io;
use http::StatusCode;
use model::{Error, Kind};
use std::error::Error as StdError;

/// The maximum number of characters to show from a response body that is not a Roost error.
const MAX_SHOWN_CHARS: usize = 200;

impl Endpoint {
    /// Returns the error for a connection that broke before the response arrived.
    pub(crate) fn connection_error(&self, call: &Call, error: &hyper::Error) -> Error {
        if let Endpoint::Tls(remote) | Endpoint::Dialled(remote, _) = self
            && let Some(error) = explain_io(error, remote)
        {
            return error;
        }
        if error.is_user() {
            let cause = error.source().map_or_else(|| error.to_string(), root_cause);
            return Error::failed(format!("the request body of {call} cannot be read: {cause}"));
        }
        let peer = self.name();
        Error::unreachable(format!("{peer} broke off the connection before it answered {call}")).detail(root_cause(error))
    }
}

fn root_cause(error: &(dyn StdError + 'static)) -> String {
    let mut last = error;
    while let Some(cause) = last.source() {
        last = cause;
    }
    last.to_string()
}

/// Converts an error response into an [`Error`]. A body that is a Roost error is returned unchanged.
pub(crate) fn response_error(call: &Call, status: StatusCode, body: &[u8]) -> Error {
    if let Ok(error) = serde_json::from_slice::<Error>(body) {
        return error;
    }
    let error = Error::new(kind(status), format!("{call} was answered with {status}"));
    match String::from_utf8_lossy(body).trim() {
        "" => error,
        text => error.detail(text.chars().take(MAX_SHOWN_CHARS).collect::<String>()),
    }
}

fn kind(status: StatusCode) -> Kind {
    match status.as_u16() {
        401 | 403 => Kind::NotAllowed,
        404 => Kind::NotFound,
        409 | 412 => Kind::Conflict,
        502..=504 => Kind::Unreachable,
        400..=499 => Kind::Usage,
        _ => Kind::Failed,
    }
}
