//! Parses the request paths of the registry API. Repository names contain slashes, so the last segments determine the route.

use super::{Code, OciError, is_repository, is_tag};

/// A parsed request path of the registry API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RegistryRoute {
    /// `/v2/`: checks that this is a registry, and that the client is authenticated.
    Base,
    /// `/v2/_catalog`
    Catalog,
    /// `/v2/<name>/tags/list`
    Tags {
        /// The repository's name.
        name: String,
    },
    /// `/v2/<name>/manifests/<reference>`
    Manifest {
        /// The repository's name.
        name: String,
        reference: Reference,
    },
    /// `/v2/<name>/blobs/<digest>`
    Blob {
        /// The repository's name. The repositories of a project share the same blobs.
        name: String,
        digest: String,
    },
    /// `/v2/<name>/blobs/uploads/`
    Uploads {
        /// The repository's name.
        name: String,
    },
    /// `/v2/<name>/blobs/uploads/<upload>`
    Upload {
        /// The repository's name.
        name: String,
        /// The upload's id.
        upload: String,
    },
    /// `/v2/<name>/referrers/<digest>`
    Referrers {
        /// The repository's name.
        name: String,
        /// The digest of the manifest whose referrers are listed.
        digest: String,
    },
}

/// A tag or a digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reference {
    Tag(String),
    Digest(String),
}

impl RegistryRoute {
    /// Returns the repository that the path names.
    pub fn repository(&self) -> Option<&str> {
        match self {
            Self::Base | Self::Catalog => None,
            Self::Tags { name }
            | Self::Manifest { name, .. }
            | Self::Blob { name, .. }
            | Self::Uploads { name }
            | Self::Upload { name, .. }
            | Self::Referrers { name, .. } => Some(name),
        }
    }

    /// Parses a request path.
    pub fn parse(path: &str) -> Result<Self, OciError> {
        let unknown = || OciError::new(Code::Unsupported, format!("there is no {path} in the registry"));
        if path == "/v2" || path == "/v2/" {
            return Ok(Self::Base);
        }
        let rest = path.strip_prefix("/v2/").ok_or_else(unknown)?;
        let words: Vec<&str> = rest.split('/').collect();
        let name = |words: &[&str]| parse_repository(&words.join("/"));
        Ok(match words.as_slice() {
            ["_catalog"] => Self::Catalog,
            [before @ .., "tags", "list"] => Self::Tags { name: name(before)? },
            [before @ .., "manifests", reference] => {
                Self::Manifest { name: name(before)?, reference: Reference::parse(reference)? }
            }
            [before @ .., "blobs", "uploads"] | [before @ .., "blobs", "uploads", ""] => Self::Uploads { name: name(before)? },
            [before @ .., "blobs", "uploads", upload] => {
                Self::Upload { name: name(before)?, upload: parse_upload_id(upload, unknown)? }
            }
            [before @ .., "blobs", one] => Self::Blob { name: name(before)?, digest: parse_digest(one)? },
            [before @ .., "referrers", one] => Self::Referrers { name: name(before)?, digest: parse_digest(one)? },
            _ => return Err(unknown()),
        })
    }
}

impl Reference {
    /// Parses the last segment of a manifest path as a tag or a digest.
    pub fn parse(text: &str) -> Result<Self, OciError> {
        if text.contains(':') || text.contains('%') {
            return parse_digest(text).map(Self::Digest);
        }
        if is_tag(text) {
            return Ok(Self::Tag(text.to_owned()));
        }
        Err(OciError::new(Code::ManifestInvalid, format!("{text:?} is neither a tag nor a digest")))
    }
}

fn parse_upload_id(text: &str, unknown: impl Fn() -> OciError) -> Result<String, OciError> {
    if text.bytes().all(|b| b.is_ascii_alphanumeric()) { Ok(text.to_owned()) } else { Err(unknown()) }
}

fn parse_repository(name: &str) -> Result<String, OciError> {
    if is_repository(name) {
        return Ok(name.to_owned());
    }
    let why = "use lower-case letters and digits, with . _ - between them, in parts between slashes, at most 255 characters";
    Err(OciError::new(Code::NameInvalid, format!("{name:?} is not the name of a repository: {why}")))
}

/// Parses a SHA-256 digest from a path segment. The colon may be percent-encoded.
pub fn parse_digest(text: &str) -> Result<String, OciError> {
    let text = text.replace("%3A", ":").replace("%3a", ":");
    let hex = text.strip_prefix("sha256:").unwrap_or_default();
    if hex.len() == 64 && hex.bytes().all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b)) {
        return Ok(text);
    }
    Err(OciError::new(Code::DigestInvalid, format!("{text:?} is not a digest: write sha256: and 64 hexadecimal digits")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_segments_determine_the_route() {
        let digest = format!("sha256:{}", "0".repeat(64));
        let parse = |path: &str| RegistryRoute::parse(path).map_err(|refusal| refusal.code);
        assert_eq!(parse("/v2/"), Ok(RegistryRoute::Base));
        assert_eq!(parse("/v2/_catalog"), Ok(RegistryRoute::Catalog));
        let name = "team/blobs/web".to_owned();
        assert_eq!(parse("/v2/team/blobs/web/tags/list"), Ok(RegistryRoute::Tags { name: name.clone() }));
        let reference = Reference::Tag("1.0".to_owned());
        assert_eq!(parse("/v2/team/blobs/web/manifests/1.0"), Ok(RegistryRoute::Manifest { name: name.clone(), reference }));
        let reference = Reference::Digest(digest.clone());
        assert_eq!(
            parse(&format!("/v2/web/manifests/{digest}")),
            Ok(RegistryRoute::Manifest { name: "web".to_owned(), reference })
        );
        assert_eq!(parse("/v2/team/blobs/web/blobs/uploads/"), Ok(RegistryRoute::Uploads { name: name.clone() }));
        let upload = "00ff".to_owned();
        assert_eq!(parse("/v2/team/blobs/web/blobs/uploads/00ff"), Ok(RegistryRoute::Upload { name: name.clone(), upload }));
        assert_eq!(
            parse(&format!("/v2/team/blobs/web/blobs/{digest}")),
            Ok(RegistryRoute::Blob { name, digest: digest.clone() })
        );
        let referrers = RegistryRoute::Referrers { name: "web".to_owned(), digest };
        assert_eq!(parse(&format!("/v2/web/referrers/sha256%3A{}", "0".repeat(64))), Ok(referrers));
        assert_eq!(parse("/v2/Web/tags/list"), Err(Code::NameInvalid));
        assert_eq!(parse("/v2//tags/list"), Err(Code::NameInvalid));
        assert_eq!(parse("/v2/web/blobs/sha256:00"), Err(Code::DigestInvalid));
        assert_eq!(parse("/v2/web/manifests/sha512:00"), Err(Code::DigestInvalid));
        assert_eq!(parse("/v2/web/manifests/.x"), Err(Code::ManifestInvalid));
        assert_eq!(parse("/v2/web/blobs/uploads/../x"), Err(Code::Unsupported));
        let says = RegistryRoute::parse("/v2/a\u{1b}[2J").unwrap_err().message;
        assert_eq!(says, "there is no /v2/a\\u{1b}[2J in the registry");
        for long in [format!("/v2/{}", "x".repeat(9_000)), format!("/v2/web/manifests/{}", "x".repeat(9_000))] {
            assert!(RegistryRoute::parse(&long).unwrap_err().message.len() < 700);
        }
        for other in ["/", "/v1/x", "/v2/web", "/v3/"] {
            assert_eq!(parse(other), Err(Code::Unsupported), "{other}");
        }
    }
}
