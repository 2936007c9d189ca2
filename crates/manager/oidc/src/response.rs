//! Reads a provider's answers, and turns its errors into messages with a remedy.

use api::{Error, Kind, Result, error::sanitise_message};
use openidconnect::{HttpResponse, http::StatusCode};
use serde::de::DeserializeOwned;
use serde_json::Value;

pub(crate) fn field(response: &HttpResponse, name: &str) -> Option<String> {
    serde_json::from_slice::<Value>(response.body()).ok()?[name].as_str().map(str::to_owned)
}

/// Whether the provider may have refused the request because of the client's credentials, or the way in which they were sent.
pub(crate) fn refuses_client(response: &HttpResponse) -> bool {
    // The code comes first, because older versions of Dex report a pending sign-in with the status 401.
    match field(response, "error") {
        Some(code) => matches!(code.as_str(), "invalid_client" | "unauthorized_client" | "invalid_request"),
        None => matches!(response.status(), StatusCode::BAD_REQUEST | StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN),
    }
}

/// Describes a failed response. It quotes only the error code, because anonymous callers see the message.
pub(crate) fn error(response: &HttpResponse) -> Error {
    let (status, code) = (response.status(), field(response, "error"));
    let is_limited = status == StatusCode::TOO_MANY_REQUESTS;
    let kind = if status.is_server_error() || is_limited { Kind::Unreachable } else { Kind::Failed };
    let quoted = code.as_deref().map(|code| format!(": {}", sanitise_message(code))).unwrap_or_default();
    let error = Error::new(kind, format!("the identity provider answered {status}{quoted}"));
    error.hint(match code.as_deref() {
        _ if is_limited => "try again later; the provider's limit counts all sign-ins of this cluster as those of one address",
        Some("invalid_scope") => "an administrator must allow the scopes at the provider, or change --scope of: roost sso set",
        Some("unauthorized_client" | "unsupported_grant_type") => {
            "an administrator must allow the client the device authorisation grant, and check its id and secret"
        }
        _ if refuses_client(response) => {
            "an administrator must check --client-id and --secret-file, and that the client may use the device flow; \
             at Entra, allow public client flows and give no secret"
        }
        _ => "the provider's log may have the reason",
    })
}

pub(crate) fn check_status(response: &HttpResponse) -> Result<()> {
    if response.status().is_success() { Ok(()) } else { Err(error(response)) }
}

pub(crate) fn parse<T: DeserializeOwned>(response: &HttpResponse) -> Result<T> {
    check_status(response)?;
    serde_json::from_slice(response.body())
        .map_err(|error| Error::failed(format!("the identity provider's answer is not valid: {error}")))
}
