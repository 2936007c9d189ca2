//! Finds stored operations, and converts their steps and data to and from JSON.

use api::{Error, Result};
use cluster::{CachedState, operation_record::StoredOperation};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

pub fn find(cached: &CachedState, id: &str) -> Result<StoredOperation> {
    let found = cached.operations.get(id).map(|operation| StoredOperation::clone(operation));
    found.ok_or_else(|| Error::not_found(format!("no operation {id}")).hint("see: roost operation list"))
}

pub fn to_value(value: &impl Serialize) -> Result<Value> {
    api::json::to_value(value).map_err(|error| Error::failed(format!("an operation cannot be written as JSON: {error}")))
}

/// The error omits the value, which may contain passwords.
pub fn from_value<T: DeserializeOwned>(value: &Value) -> Result<T> {
    api::json::from_value(value)
        .map_err(|_| Error::failed("the operation's record is not in the format that this version writes"))
}
