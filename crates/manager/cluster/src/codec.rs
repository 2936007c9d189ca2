//! Encodes and decodes values for the store, and converts store errors to API errors.

use api::{Error, Name, Result};
use serde::{Serialize, de::DeserializeOwned};
use store::StoreError;

/// The error for a stored value that cannot be deserialised.
#[derive(Debug, thiserror::Error)]
#[error("the value of key {key} is not in the format that this version writes")]
pub struct DecodeError {
    key: String,
    source: serde_json::Error,
}

impl From<DecodeError> for Error {
    fn from(error: DecodeError) -> Self {
        Self::from_chain(api::Kind::Failed, "the cluster's store cannot be read", &error)
    }
}

/// Deserialises a stored value. `key` is used only in the error.
pub fn decode<T: DeserializeOwned>(key: &str, bytes: &[u8]) -> Result<T, DecodeError> {
    serde_json::from_slice(bytes).map_err(|source| DecodeError { key: key.to_owned(), source })
}

/// Parses a name that is part of `key`.
pub(crate) fn decode_name(key: &str, name: &str) -> Result<Name, DecodeError> {
    decode(key, serde_json::Value::from(name).to_string().as_bytes())
}

/// Encodes a value as JSON for the store.
pub fn encode<T: Serialize>(value: &T) -> Result<bytes::Bytes> {
    serde_json::to_vec(value)
        .map(Into::into)
        .map_err(|error| Error::failed(format!("a value cannot be written as JSON: {error}")))
}

/// Converts a store error to an API error for the user.
pub fn store_error(error: StoreError) -> Error {
    match error {
        StoreError::Refused { .. } => {
            Error::conflict("another request changed the same object: check its state, and repeat the command")
        }
        StoreError::Unavailable(cause) => no_quorum().detail(cause),
        StoreError::Full => Error::unreachable("the cluster's store is full").hint("free its unused space: roost cluster repair"),
        error => Error::from_chain(api::Kind::Failed, "the cluster's store failed", &error),
    }
}

/// Returns the error for a change while this manager is not in contact with a majority of the members. It suggests no
/// recovery, because the members may only be slow. Older clients recognise it by the first five words.
pub fn no_quorum() -> Error {
    Error::unreachable("the cluster has no quorum: this manager cannot reach a majority of the managers")
        .with_reason(api::Reason::NoQuorum)
        .hint("repeat the command; if this lasts, see: roost cluster status")
}
