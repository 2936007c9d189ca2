//! JSON patches, merge patches and strategic merge patches. Errors never quote a value.

mod operations;
mod strategic;
#[cfg(test)]
mod tests;

use serde_json::Value;

use crate::{
    body::{self, Size},
    failure::{Failure, Reason, Result},
    resource::{Kind, Resource},
    schema,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatchType {
    /// A list of operations (RFC 6902).
    Json,
    /// A partial object whose lists replace the current ones (RFC 7386).
    Merge,
    /// A partial object whose lists are merged by key.
    Strategic,
    /// Server-side apply.
    Apply,
}

impl PatchType {
    pub fn of_content_type(content_type: &str) -> Result<Self> {
        match body::media_type(content_type).as_str() {
            "application/json-patch+json" => Ok(Self::Json),
            "application/merge-patch+json" => Ok(Self::Merge),
            "application/strategic-merge-patch+json" => Ok(Self::Strategic),
            "application/apply-patch+yaml" => Ok(Self::Apply),
            _ => Err(Failure::new(
                Reason::UnsupportedMediaType,
                "the content type of a patch must be application/json-patch+json, application/merge-patch+json, \
                 application/strategic-merge-patch+json or application/apply-patch+yaml",
            )),
        }
    }
}

/// Returns the patched object. `Apply` only merges here, which suits objects without managed fields, such as a `Scale`.
pub fn apply(resource: &Resource, patch_type: PatchType, current: &Value, patch: &Value) -> Result<Value> {
    if resource.kind == Kind::Secret && patch.as_array().is_some_and(|operations| operations.iter().any(exposes_data)) {
        return Err(Failure::new(Reason::Invalid, "a JSON patch of a Secret can copy or move values only to its data"));
    }
    let mut document = current.clone();
    match patch_type {
        PatchType::Json => operations::apply(&mut document, patch)?,
        _ if !patch.is_object() => return Err(Failure::bad_request("a merge patch must be an object")),
        PatchType::Merge => json_patch::merge(&mut document, patch),
        // All versions of a kind have the same merge keys.
        PatchType::Strategic | PatchType::Apply => strategic::merge(schema::of(resource.kind.preferred()), &mut document, patch)?,
    }
    if !document.is_object() {
        return Err(Failure::new(Reason::Invalid, "the result of a patch must be an object"));
    }
    Size::of(&document).check()?;
    Ok(document)
}

/// Whether an operation could put a Secret's value into a field that is stored unencrypted or quoted in errors.
fn exposes_data(operation: &Value) -> bool {
    matches!(operation["op"].as_str(), Some("copy" | "move"))
        && !operation["path"].as_str().unwrap_or_default().starts_with("/data/")
}
