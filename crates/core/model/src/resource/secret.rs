//! The secret resource: a value that only the containers which mount it can read.

use super::{Resource, Seal};
use crate::{primitives::bundle, reader::content};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{fmt, sync::Arc};

/// The maximum size of a value in bytes, after Base64 encoding.
const VALUE_MAX: usize = 1 << 20;

/// A value that only the containers which mount it can read. It is always stored encrypted, and the API never returns it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Secret {
    /// The value in Base64, at most 1 MiB after encoding, or 2 MiB for a bundle. Responses omit it.
    #[serde(default, skip_serializing_if = "Option::is_none", serialize_with = "content::sensitive")]
    pub value: Option<String>,
    /// The stored value, encrypted by the manager. Requests and responses omit it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sealed: Option<Arc<str>>,
}

impl Resource for Secret {
    fn validate(&self) -> Vec<String> {
        let wrong = match (&self.value, &self.sealed) {
            (_, Some(_)) => "a secret is encrypted by the manager: give its value",
            (None, None) => "a secret needs a value",
            (Some(value), None) if value.len() > VALUE_MAX && bundle::decode_secret(value.as_bytes()).is_none() => {
                "a secret has at most 1 MiB in Base64"
            }
            (Some(_), None) => return Vec::new(),
        };
        vec![wrong.to_owned()]
    }

    fn sealed(self, seal: Seal<'_>) -> Self {
        Self { sealed: self.value.map(|value| seal(value.as_bytes()).into()).or(self.sealed), value: None }
    }

    fn redacted(&self) -> Self {
        Self { value: None, sealed: None }
    }
}

/// The `Debug` output omits the secret's value.
impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bundle_holds_one_mebibyte_of_values() {
        let problems = |value: String| Secret { value: Some(value), sealed: None }.validate().len();
        let of_size = |size: usize| bundle::encode_secret(&[("key".to_owned(), vec![0; size])].into());
        assert_eq!([of_size(1 << 20), of_size(5 << 18), "A".repeat(VALUE_MAX + 4)].map(problems), [0, 1, 1]);
    }

    #[test]
    fn a_secret_value_is_never_shown() {
        let taken = Secret { value: Some("aHVudGVyMg==".to_owned()), sealed: None };
        assert!(taken.validate().is_empty());
        let stored = taken.clone().sealed(&|value| format!("{} bytes", value.len()));
        assert_eq!(stored, Secret { value: None, sealed: Some("12 bytes".into()) });
        assert_eq!(stored.validate(), ["a secret is encrypted by the manager: give its value"]);
        for secret in [taken, stored] {
            assert_eq!(serde_json::to_string(&secret.redacted()).unwrap(), "{}");
            assert_eq!(format!("{secret:?}"), "Secret");
        }
    }
}
