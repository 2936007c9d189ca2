//! Serves and receives the registry's manifests.

use super::{DIGEST, Reply, blobs, copies, location_response, own_agent, route::Reference};
use api::{
    image::registry::{Code, HeldManifest, MANIFEST_MAX, OciError},
    path,
};
use axum::{
    body::{Body, to_bytes},
    extract::Request,
    http::{HeaderName, HeaderValue, Method, StatusCode, header},
    response::{IntoResponse, Response},
};
use service::images::registry::{PushedManifest, Registry, RegistryCaller, referenced_digests};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;

/// The response header that names the subject of a pushed manifest.
const SUBJECT: HeaderName = HeaderName::from_static("oci-subject");
/// The media type of a manifest that declares none.
const DEFAULT_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";

/// Where a manifest is pushed.
#[derive(Clone, Copy)]
pub struct Location<'a> {
    /// The repository's name.
    pub name: &'a str,
    pub reference: &'a Reference,
}

/// Handles `GET` and `HEAD` of a manifest.
pub async fn get(registry: &Registry, name: &str, reference: &Reference, method: &Method) -> Reply {
    let (mut digest, sources) = (registry.find_manifest(name, reference)?, registry.blob_sources(name));
    let mut found = blobs::read_small(&sources, &digest, MANIFEST_MAX).await;
    if !matches!(found, Ok(Some(_)))
        && let Some(platform) = registry.pulled_platform(name, reference)
    {
        found = blobs::read_small(&sources, &platform, MANIFEST_MAX).await;
        digest = platform;
    }
    let gone = || OciError::new(Code::ManifestUnknown, format!("no server that can be reached has the manifest {digest}"));
    let bytes = found?.ok_or_else(gone)?;
    let says = serde_json::from_slice::<serde_json::Value>(&bytes).ok();
    let says = says.and_then(|manifest| manifest["mediaType"].as_str().map(str::to_owned));
    let recorded = registry.pushed_media_type(name, &digest);
    let headers = [
        (header::CONTENT_TYPE, says.or(recorded).unwrap_or_else(|| DEFAULT_TYPE.to_owned())),
        (header::CONTENT_LENGTH, bytes.len().to_string()),
        (header::ETAG, format!("\"{digest}\"")),
        (DIGEST, digest),
    ];
    let body = if *method == Method::HEAD { Body::empty() } else { Body::from(bytes) };
    Ok((headers, body).into_response())
}

/// Handles `PUT` of a manifest: stores its content and records it, with its tag if it has one.
pub async fn put(
    registry: &Registry,
    caller: &RegistryCaller,
    Location { name, reference }: Location<'_>,
    incoming: Request,
) -> Reply {
    let _blocker = registry.block_pruning().await;
    let kind = incoming.headers().get(header::CONTENT_TYPE).cloned();
    let kind =
        kind.ok_or_else(|| OciError::new(Code::ManifestInvalid, "a manifest is pushed with its media type as Content-Type"))?;
    let bytes = read(incoming.into_body()).await?;
    if registry.is_confined(caller) {
        check_references(registry, caller, &bytes).await?;
    }
    let content = referenced_digests(&bytes).unwrap_or_default();
    let digest = format!("sha256:{}", hex::encode(Sha256::digest(&bytes)));
    if let Reference::Digest(wanted) = reference
        && *wanted != digest
    {
        return Err(OciError::new(Code::DigestInvalid, format!("the manifest has the digest {digest}, not {wanted}")).into());
    }
    let onward = Request::builder().method(Method::POST).uri(path::MANIFESTS).header(header::CONTENT_TYPE, kind);
    let onward = onward.body(Body::from(bytes)).map_err(|error| OciError::new(Code::Unknown, error.to_string()))?;
    let answer = own_agent::forward(&registry.own_agent()?, onward).await?;
    if !answer.status().is_success() {
        return Ok(answer);
    }
    let pushed = PushedManifest { held: parse_agent_response(answer).await?, content };
    copies::make_second_copy(registry, &caller.repository, &pushed.held).await;
    registry.record_manifest(&caller.actor, &caller.repository, reference, &pushed).await?;
    let held = pushed.held;
    let shown = match reference {
        Reference::Tag(tag) => tag,
        Reference::Digest(digest) => digest,
    };
    let mut response = location_response(StatusCode::CREATED, &format!("/v2/{name}/manifests/{shown}"), Some(&held.digest));
    if let Some(value) = held.subject.as_ref().and_then(|subject| HeaderValue::try_from(subject).ok()) {
        response.headers_mut().insert(SUBJECT, value);
    }
    Ok(response)
}

/// Checks that a caller may use all content that a manifest or index refers to.
async fn check_references(registry: &Registry, caller: &RegistryCaller, bytes: &[u8]) -> Result<(), OciError> {
    let invalid = || OciError::new(Code::ManifestInvalid, "the manifest is not a JSON object with descriptors");
    let digests = referenced_digests(bytes).ok_or_else(invalid)?;
    let document: serde_json::Value = serde_json::from_slice(bytes).map_err(|_| invalid())?;
    let listed = document["manifests"].as_array().map_or(&[][..], Vec::as_slice);
    // The agent verifies the sizes, and reads no larger blob as a manifest.
    let small = listed.iter().filter(|one| one["size"].as_u64().is_none_or(|size| size <= MANIFEST_MAX as u64));
    let small: BTreeSet<&str> = small.filter_map(|one| one["digest"].as_str()).collect();
    for digest in digests {
        let is_allowed = if small.contains(digest.as_str()) {
            registry.may_use_manifest(caller, &digest) || is_own_data(registry, caller, &digest).await?
        } else {
            blobs::may_use(registry, caller, &digest).await
        };
        if !is_allowed {
            return Err(OciError::new(Code::ManifestBlobUnknown, format!("the manifest names {digest}: upload it first")));
        }
    }
    Ok(())
}

/// Whether a blob is the caller's and refers to nothing. BuildKit's cache is an index of such blobs.
async fn is_own_data(registry: &Registry, caller: &RegistryCaller, digest: &str) -> Result<bool, OciError> {
    if !registry.may_use_blob(caller, digest) {
        return Ok(false);
    }
    let bytes = blobs::read_small(&registry.blob_sources(&caller.repository), digest, MANIFEST_MAX).await?;
    Ok(bytes.is_some_and(|bytes| cannot_be_manifest(&bytes)))
}

fn cannot_be_manifest(bytes: &[u8]) -> bool {
    const GZIP: &[u8] = &[0x1f, 0x8b];
    const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];
    let fields = serde_json::from_slice::<serde_json::Map<String, serde_json::Value>>(bytes);
    // An uncompressed layer ends in zero bytes.
    let is_layer = bytes.starts_with(GZIP) || bytes.starts_with(ZSTD) || bytes.ends_with(&[0; 4]);
    is_layer || fields.is_ok_and(|fields| !fields.contains_key("schemaVersion"))
}

/// Reads the body of a pushed manifest, up to the size limit.
async fn read(body: Body) -> Result<bytes::Bytes, OciError> {
    let large = |_| OciError::new(Code::SizeInvalid, format!("a manifest has at most {} MiB", MANIFEST_MAX >> 20));
    to_bytes(body, MANIFEST_MAX).await.map_err(large)
}

async fn parse_agent_response(answer: Response) -> Result<HeldManifest, OciError> {
    let bytes = to_bytes(answer.into_body(), 2 * MANIFEST_MAX).await;
    let bytes = bytes.map_err(|error| OciError::new(Code::Unknown, format!("the content store's answer broke off: {error}")))?;
    serde_json::from_slice(&bytes)
        .map_err(|error| OciError::new(Code::Unknown, format!("the content store's answer is not understood: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_blobs_of_a_build_cache_are_not_manifests() {
        assert!(cannot_be_manifest(b"\x1f\x8b\x08") && cannot_be_manifest(br#"{"layers": [{"blob": "sha256:1"}]}"#));
        for text in [r#"{"schemaVersion": 2}"#, r#"{"schema\u0056ersion": 2}"#, "[2]"] {
            assert!(!cannot_be_manifest(text.as_bytes()), "{text}");
        }
    }
}
