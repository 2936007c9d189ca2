//! Encodes values for the store, and converts store errors to API errors.

use api::{Error, Result};
use serde::Serialize;
use store::StoreError;

/// Encodes a value as JSON for the store.
pub fn encode<T: Serialize>(value: &T) -> Result<bytes::Bytes> {
    serde_json::to_vec(value)
        .map(Into::into)
        .map_err(|error| Error::failed(format!("a value cannot be written as JSON: {error}")))
}

/// Converts a store error to an API error for the user.
pub fn store_error(error: StoreError) -> Error {
    match error {
        StoreError::Refused { .. } => Error::conflict("it changed meanwhile: look again and repeat the command"),
        error => Error::from_chain(api::Kind::Failed, "the cluster's store failed", &error),
    }
}
