//! Converts JSON through one deserializer and one serializer.
//!
//! The compiler generates a type's `Deserialize` and `Serialize` code again for each deserializer and serializer. `serde_json` has
//! different ones for bytes, strings, readers and values, and a pod template takes about a megabyte in each. These functions use
//! those of [`serde_json::from_slice`] and [`serde_json::to_vec`].

use crate::{assignment, backup, image, plan, report, spec, stream, view, volume};
use serde::{
    Serialize,
    de::{DeserializeOwned, Error as _},
};
use serde_json::{Error, Result, Value};
use std::borrow::Borrow;

/// Decodes a string.
pub fn from_str<T: DeserializeOwned>(text: &str) -> Result<T> {
    serde_json::from_slice(text.as_bytes())
}

/// Decodes a value. An error has no line and column, because the value has none.
pub fn from_value<T: DeserializeOwned>(value: impl Borrow<Value>) -> Result<T> {
    let text = serde_json::to_vec(value.borrow())?;
    match serde_json::from_slice(&text) {
        Ok(decoded) => Ok(decoded),
        Err(error) => Err(without_position(&error, &text)),
    }
}

/// Encodes as a value.
pub fn to_value<T: Serialize>(value: T) -> Result<Value> {
    serde_json::from_slice(&serde_json::to_vec(&value)?)
}

/// Rewords an error in `text`, which is one line of valid JSON.
fn without_position(error: &Error, text: &[u8]) -> Error {
    if error.is_data() {
        let message = error.to_string();
        return Error::custom(
            message.rsplit_once(" at line ").filter(|_| error.line() > 0).map_or(&*message, |(start, _)| start),
        );
    }
    // The parser reports a syntax error where an enum or a tuple has the wrong shape.
    let before = String::from_utf8_lossy(&text[..error.column().min(text.len())]);
    match before.rsplit_once("\":").and_then(|(start, _)| start.rsplit_once('"')) {
        Some((_, field)) => Error::custom(format!("invalid type or length of the field `{field}`")),
        None => Error::custom("invalid type or length"),
    }
}

/// Decodes and encodes one type.
pub type Codec = fn(&[u8]) -> Result<Vec<u8>>;

/// The [`Codec`] of `T`.
pub fn codec<T: Serialize + DeserializeOwned>(text: &[u8]) -> Result<Vec<u8>> {
    serde_json::to_vec(&serde_json::from_slice::<T>(text)?)
}

/// Makes the compiler generate the code for these types, and for the types of their fields, in this crate. The crates that import
/// this one then reuse that code, where each would generate a copy. Nothing reads the list.
pub static SHARED: &[Codec] = &[
    codec::<crate::Error>,
    codec::<assignment::Assignment>,
    codec::<assignment::delta::AssignmentUpdate>,
    codec::<backup::BackupView>,
    codec::<backup::Point>,
    codec::<backup::contents::Contents>,
    codec::<crate::cluster::managers::Leadership>,
    codec::<crate::cluster::managers::status::ClusterStatus>,
    codec::<crate::cluster::transfer::Transfer>,
    codec::<image::ImageProgress>,
    codec::<image::ImageRecord>,
    codec::<image::build::BuildRequest>,
    codec::<plan::ContainerPlan>,
    codec::<plan::JobPlan>,
    codec::<report::delta::ReportUpdate>,
    codec::<spec::ClusterSpec>,
    codec::<spec::ContainerSpec>,
    codec::<spec::JobSpec>,
    codec::<stream::ExecRequest>,
    codec::<view::BootstrapRequest>,
    codec::<view::ChangeSummary>,
    codec::<view::ContainerDetail>,
    codec::<view::PullRequest>,
    codec::<view::PushRequest>,
    codec::<view::StatsView>,
    codec::<volume::request::NewVolume>,
    codec::<volume::request::VolumeDetails>,
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::PublishedPort;
    use serde_json::json;

    #[test]
    fn a_value_decodes_and_encodes_as_with_serde_json() {
        let value = json!({"a": [1, -2, 0.5, u64::MAX, null], "b": {"é\n": true}});
        assert_eq!((from_value::<Value>(&value).unwrap(), to_value(&value).unwrap()), (value.clone(), value));
    }

    #[test]
    fn an_error_in_a_value_has_no_position() {
        assert_eq!(from_value::<Vec<u8>>(json!([1, 300])).unwrap_err().to_string(), "invalid value: integer `300`, expected u8");
        let error = from_value::<u8>(json!("x at line 3")).unwrap_err();
        assert_eq!(error.to_string(), "invalid type: string \"x at line 3\", expected u8");
    }

    #[test]
    fn an_enum_of_the_wrong_type_is_named_by_its_field() {
        let error = from_value::<PublishedPort>(json!({"protocol": 6})).unwrap_err();
        assert_eq!(error.to_string(), "invalid type or length of the field `protocol`");
    }
}
