//! Applies a JSON patch one operation at a time, so that no intermediate result is too large or too deep.

use json_patch::{AddOperation, CopyOperation, MoveOperation, PatchOperation, ReplaceOperation};
use serde::Deserialize;
use serde_json::Value;

use crate::{
    body::Size,
    failure::{Failure, Reason, Result},
};

/// The maximum number of operations in a patch, as in Kubernetes.
const MAX_OPERATIONS: usize = 10_000;

pub(super) fn apply(document: &mut Value, patch: &Value) -> Result<()> {
    let operations = patch.as_array().ok_or_else(|| Failure::bad_request("a JSON patch must be a list of operations"))?;
    if operations.len() > MAX_OPERATIONS {
        let message = format!("a JSON patch can have at most {MAX_OPERATIONS} operations");
        return Err(Failure::new(Reason::RequestEntityTooLarge, message));
    }
    let mut total = Size::default();
    for (index, operation) in operations.iter().enumerate() {
        let fail = |why: &str| Failure::new(Reason::Invalid, format!("operation {} of the JSON patch failed: {why}", index + 1));
        let operation = PatchOperation::deserialize(operation).map_err(|_| fail("it lacks a valid op, path, from or value"))?;
        if let Some(size) = inserted(document, &operation).map(Size::of) {
            total = total.plus(Size { depth: size.depth + operation.path().count(), ..size });
            total.check()?;
        }
        // Kubernetes treats a missing key as null in these two operations, and kubectl relies on that.
        let is_missing = is_missing_key(document, operation.path().as_str());
        let operation = match operation {
            PatchOperation::Replace(ReplaceOperation { path, value }) if is_missing => {
                PatchOperation::Add(AddOperation { path, value })
            }
            PatchOperation::Test(test) if is_missing && test.value.is_null() => continue,
            other => other,
        };
        json_patch::patch_unsafe(document, &[operation]).map_err(|error| fail(&error.kind.to_string()))?;
    }
    Ok(())
}

/// Returns the value that an operation puts at its path.
fn inserted<'a>(document: &'a Value, operation: &'a PatchOperation) -> Option<&'a Value> {
    match operation {
        PatchOperation::Add(AddOperation { value, .. }) | PatchOperation::Replace(ReplaceOperation { value, .. }) => Some(value),
        PatchOperation::Copy(CopyOperation { from, .. }) | PatchOperation::Move(MoveOperation { from, .. }) => {
            document.pointer(from.as_str())
        }
        PatchOperation::Remove(_) | PatchOperation::Test(_) => None,
    }
}

fn is_missing_key(document: &Value, path: &str) -> bool {
    let parent = path.rsplit_once('/').and_then(|(parent, _)| document.pointer(parent));
    parent.is_some_and(Value::is_object) && document.pointer(path).is_none()
}
