//! Values as the store has them, and its errors in words.

use api::{Error, Result};
use serde::Serialize;
use store::StoreError;

/// A value as stored.
pub fn encode<T: Serialize>(value: &T) -> Result<bytes::Bytes> {
    serde_json::to_vec(value)
        .map(Into::into)
        .map_err(|error| Error::failed(format!("a value cannot be written as JSON: {error}")))
}

/// A store's error for a person.
pub fn store_error(error: StoreError) -> Error {
    match error {
        StoreError::Refused { .. } => Error::conflict("it changed meanwhile: look again and repeat the command"),
        error => Error::from_chain(api::Kind::Failed, "the cluster's store failed", &error),
    }
}
