//! The cluster's built-in registry: its records, settings and error responses (OCI distribution specification 1.1).

pub mod egress;
pub mod external;
pub mod route;

use crate::{
    error::sanitise_message,
    image::ImageConfig,
    primitives::quantity::{Bytes, Timestamp},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt};

/// The maximum size of a manifest or index. It is the minimum that the specification requires a registry to accept.
pub const MANIFEST_MAX: usize = 4 << 20;

/// The error codes of the OCI distribution specification that Roost uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Code {
    /// No such blob.
    BlobUnknown,
    /// A chunk does not continue where the upload ended.
    BlobUploadInvalid,
    /// No such upload.
    BlobUploadUnknown,
    /// The digest is malformed or does not match the content.
    DigestInvalid,
    /// A manifest refers to content that is not in the registry.
    ManifestBlobUnknown,
    /// The manifest is malformed.
    ManifestInvalid,
    /// No such manifest or tag.
    ManifestUnknown,
    /// The repository name is invalid.
    NameInvalid,
    /// No such repository.
    NameUnknown,
    /// The content is too large.
    SizeInvalid,
    /// The requested page size is invalid. This code comes from the distribution project's registry, not from the specification.
    PaginationNumberInvalid,
    /// Authentication is required.
    Unauthorized,
    /// Access is denied.
    Denied,
    /// The operation is not supported.
    Unsupported,
    /// There are too many requests, in total or at the same time.
    Toomanyrequests,
    /// The operation failed. This code is not in the specification, which allows registries to add their own.
    Unknown,
}

impl Code {
    /// Returns the HTTP status for this code.
    pub const fn status(self) -> u16 {
        match self {
            Self::BlobUnknown
            | Self::BlobUploadUnknown
            | Self::ManifestBlobUnknown
            | Self::ManifestUnknown
            | Self::NameUnknown => 404,
            Self::BlobUploadInvalid => 416,
            Self::DigestInvalid | Self::ManifestInvalid | Self::NameInvalid | Self::PaginationNumberInvalid => 400,
            Self::SizeInvalid => 413,
            Self::Unauthorized => 401,
            Self::Denied => 403,
            Self::Unsupported => 405,
            Self::Toomanyrequests => 429,
            Self::Unknown => 500,
        }
    }
}

/// One error in a registry response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OciError {
    pub code: Code,
    pub message: String,
}

impl OciError {
    /// Creates an error. The message is sanitised, so it may quote client input.
    pub fn new(code: Code, message: impl Into<String>) -> Self {
        Self { code, message: sanitise_message(message) }
    }
}

impl fmt::Display for OciError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for OciError {}

/// The body of a registry error response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OciErrorBody {
    /// The errors. Roost always sends exactly one.
    pub errors: Vec<OciError>,
}

/// A manifest or index that a server's content store keeps byte for byte as it was pushed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldManifest {
    /// The manifest's digest, as `sha256:…`.
    pub digest: String,
    /// The media type that the manifest was pushed with.
    pub media_type: String,
    /// The size of the manifest itself in bytes.
    pub size: u64,
    /// The manifest's `artifactType`, or else the media type of its configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub artifact_type: Option<String>,
    /// The digest of the manifest that this one refers to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// For an index: the digests of its manifests.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub manifests: Vec<String>,
    /// The image that servers can run from this manifest, if any.
    pub runs: Runnable,
}

/// Whether a manifest provides an image that servers can run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Runnable {
    /// The manifest provides this image.
    Image {
        /// The digest of the image's manifest. It differs from the requested digest if that was an index.
        digest: String,
        /// The total size of the image's layers.
        size: Bytes,
        config: Box<ImageConfig>,
    },
    /// The manifest cannot be run. Contains the reason.
    Nothing(String),
}

/// A manifest in a repository of the registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestRecord {
    pub held: HeldManifest,
    /// When the manifest was pushed.
    pub pushed: Timestamp,
    /// The digests of the blobs and manifests that the manifest refers to.
    #[serde(default)]
    pub content: Vec<String>,
}

/// The cluster's registry settings: anonymous access to its own registry, and how to reach external ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RegistrySettings {
    /// Whether pulls are allowed without a token.
    #[serde(default)]
    pub anonymous_pull: bool,
    /// Connection settings of external registries, by the registry name used in image references. Other registries use the
    /// defaults.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub outside: BTreeMap<String, external::ExternalRegistry>,
}

impl RegistrySettings {
    /// Returns the connection settings for the registry of this image.
    pub fn for_image(&self, image: &str) -> external::ExternalRegistry {
        self.outside.get(external::registry_of_image(image)).cloned().unwrap_or_default()
    }
}

/// The permissions of a registry token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Access {
    /// Permission to pull.
    #[default]
    Pull,
    /// Permission to pull, push and delete.
    Push,
}

/// The status and settings of the cluster's registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RegistryView {
    /// The registry's TLS address, such as `10.0.0.1:7445`. The cluster's CA signs its certificate.
    pub address: String,
    /// The registry's plain HTTP address on the manager itself, such as `127.0.0.1:7445`.
    pub loopback: String,
    /// The cluster's CA certificate as PEM, with which clients verify the registry.
    pub authority: String,
    /// The registry settings.
    pub settings: RegistrySettings,
    /// The number of repositories.
    pub repositories: usize,
}

/// Whether a text is the name of a repository (specification, "Pulling manifests": `<name>`), at most 255 characters.
pub fn is_repository(name: &str) -> bool {
    let component = |part: &str| {
        let ends = |c: Option<u8>| c.is_some_and(|c| c.is_ascii_lowercase() || c.is_ascii_digit());
        ends(part.bytes().next())
            && ends(part.bytes().last())
            && part.split(|c: char| c.is_ascii_lowercase() || c.is_ascii_digit()).all(is_separator)
    };
    !name.is_empty() && name.len() <= 255 && name.split('/').all(component)
}

/// Whether `text` may separate the letters and digits of a repository name: nothing, a dot, one or two underscores, or dashes.
fn is_separator(text: &str) -> bool {
    matches!(text, "" | "." | "_" | "__") || text.bytes().all(|b| b == b'-')
}

/// Whether a text is a tag: a letter, digit or underscore, then up to 127 of these, dots and dashes.
pub fn is_tag(tag: &str) -> bool {
    let word = |c: u8| c.is_ascii_alphanumeric() || c == b'_';
    tag.len() <= 128 && tag.bytes().next().is_some_and(word) && tag.bytes().all(|c| word(c) || c == b'.' || c == b'-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_tags_follow_the_specification() {
        for good in ["web", "a", "team/web", "a.b/c_d/e__f/g---h", "debian/bookworm", "0/1"] {
            assert!(is_repository(good), "{good}");
        }
        for bad in ["", "/", "Web", "a//b", "a/", "/a", "-a", "a-", "a..b", "a___b", "a._b", "a:b", "a b", "../x"] {
            assert!(!is_repository(bad), "{bad}");
        }
        assert!(!is_repository(&"a".repeat(256)));
        for good in ["latest", "1.0", "_x", "A-b_c.d"] {
            assert!(is_tag(good), "{good}");
        }
        for bad in ["", ".x", "-x", "a/b", "a:b", "sha256:00", "a b"] {
            assert!(!is_tag(bad), "{bad}");
        }
        assert!(is_tag(&"a".repeat(128)) && !is_tag(&"a".repeat(129)));
    }

    #[test]
    fn codes_are_spelled_as_in_the_specification() {
        let refusals = OciErrorBody { errors: vec![OciError::new(Code::BlobUploadUnknown, "no such upload")] };
        let text = serde_json::to_string(&refusals).unwrap();
        assert_eq!(text, r#"{"errors":[{"code":"BLOB_UPLOAD_UNKNOWN","message":"no such upload"}]}"#);
        assert_eq!(serde_json::to_string(&Code::Toomanyrequests).unwrap(), r#""TOOMANYREQUESTS""#);
    }
}
