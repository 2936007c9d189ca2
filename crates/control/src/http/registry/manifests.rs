//! The registry's manifests and tags. A tag is stored as a cluster image named `repository:tag`.

use super::{DIGEST, Reply, blobs, lists, location_response, own_agent, registry_error, route::Reference};
use crate::{
    Control, admit,
    http::{
        images::remove_unused_content,
        write::{Decision, change},
    },
    state_cache::CachedState,
};
use api::{
    Bytes, Timestamp,
    cluster::store_key,
    image::{
        ImageConfig, ImageRecord,
        registry::{Code, HeldManifest, MANIFEST_MAX, ManifestRecord, OciError, Runnable},
    },
    path,
};
use axum::{
    body::{Body, to_bytes},
    extract::Request,
    http::{HeaderName, HeaderValue, Method, StatusCode, header},
    response::{IntoResponse, Response},
};
use sha2::{Digest as _, Sha256};

/// The response header that names the subject of a pushed manifest.
const SUBJECT: HeaderName = HeaderName::from_static("oci-subject");
/// The media type of a manifest that declares none.
const DEFAULT_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";

/// Handles `GET` and `HEAD` of a manifest.
pub async fn get(control: &Control, name: &str, reference: &Reference, method: &Method) -> Reply {
    let digest = lists::find(&control.cache.current(), name, reference)?;
    let gone = || OciError::new(Code::ManifestUnknown, format!("no server that can be reached has the manifest {digest}"));
    let bytes = blobs::read_small(control, &digest, MANIFEST_MAX).await?.ok_or_else(gone)?;
    let says = serde_json::from_slice::<serde_json::Value>(&bytes).ok();
    let says = says.and_then(|manifest| manifest["mediaType"].as_str().map(str::to_owned));
    let recorded =
        control.cache.current().manifests.get(&format!("{name}@{digest}")).map(|record| record.held.media_type.clone());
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
pub async fn put(control: &Control, name: &str, reference: &Reference, incoming: Request) -> Reply {
    // Block pruning from the arrival of the content until the record that refers to it is stored.
    let _coming = control.prune_lock.read().await;
    let kind = incoming.headers().get(header::CONTENT_TYPE).cloned();
    let kind =
        kind.ok_or_else(|| OciError::new(Code::ManifestInvalid, "a manifest is pushed with its media type as Content-Type"))?;
    let bytes = read(incoming.into_body()).await?;
    let content = referenced_digests(&bytes).unwrap_or_default();
    let digest = format!("sha256:{}", hex::encode(Sha256::digest(&bytes)));
    if let Reference::Digest(wanted) = reference
        && *wanted != digest
    {
        return Err(OciError::new(Code::DigestInvalid, format!("the manifest has the digest {digest}, not {wanted}")).into());
    }
    let onward = Request::builder().method(Method::POST).uri(path::MANIFESTS).header(header::CONTENT_TYPE, kind);
    let onward = onward.body(Body::from(bytes)).map_err(|error| OciError::new(Code::Unknown, error.to_string()))?;
    let answer = own_agent(control)?.forward(onward).await.map_err(registry_error)?;
    if !answer.status().is_success() {
        return Ok(answer);
    }
    let held = parse_agent_response(answer).await?;
    let pushed = ManifestRecord { held: held.clone(), pushed: Timestamp(base::env::now_millis()), content };
    let written = change(control, false, |cached| record(cached, name, reference, &pushed));
    written.await.map_err(registry_error)?;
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

/// Reads the body of a pushed manifest, up to the size limit.
pub async fn read(body: Body) -> Result<bytes::Bytes, OciError> {
    let large = |_| OciError::new(Code::SizeInvalid, format!("a manifest has at most {} MiB", MANIFEST_MAX >> 20));
    to_bytes(body, MANIFEST_MAX).await.map_err(large)
}

/// Returns the digests that a manifest or index refers to, or `None` if any of them cannot be parsed.
pub fn referenced_digests(bytes: &[u8]) -> Option<Vec<String>> {
    let manifest: serde_json::Map<String, serde_json::Value> = serde_json::from_slice(bytes).ok()?;
    let lists = ["layers", "manifests"].into_iter().filter_map(|field| manifest.get(field)?.as_array());
    lists.flatten().chain(manifest.get("config")).map(|descriptor| descriptor["digest"].as_str().map(str::to_owned)).collect()
}

async fn parse_agent_response(answer: Response) -> Result<HeldManifest, OciError> {
    let bytes = to_bytes(answer.into_body(), 2 * MANIFEST_MAX).await;
    let bytes = bytes.map_err(|error| OciError::new(Code::Unknown, format!("the content store's answer broke off: {error}")))?;
    serde_json::from_slice(&bytes)
        .map_err(|error| OciError::new(Code::Unknown, format!("the content store's answer is not understood: {error}")))
}

/// Returns the store writes that add a manifest to a repository and point its tag, if any, to it.
fn record(cached: &CachedState, name: &str, reference: &Reference, record: &ManifestRecord) -> api::Result<Decision> {
    let (held, now) = (&record.held, record.pushed);
    let key = format!("{}{name}@{}", store_key::REGISTRY_MANIFESTS, held.digest);
    let mut decision = Decision::with_summary(format!("push {name}@{}", held.digest)).put(cached, key, record)?;
    if let Reference::Tag(tag) = reference {
        let image = image(format!("{name}:{tag}"), held, now);
        decision = decision.put(cached, format!("{}{}", store_key::IMAGES, image.name), &image)?;
    }
    Ok(decision)
}

/// Builds the cluster's image record for a tag.
fn image(name: String, held: &HeldManifest, created: Timestamp) -> ImageRecord {
    match &held.runs {
        Runnable::Image { digest, size, config } => ImageRecord {
            name,
            digest: digest.clone(),
            size: *size,
            config: config.as_ref().clone(),
            created,
            index: (*digest != held.digest).then(|| held.digest.clone()),
            unusable: None,
            pulled: None,
        },
        Runnable::Nothing(why) => ImageRecord {
            name,
            digest: held.digest.clone(),
            size: Bytes(held.size),
            config: ImageConfig::default(),
            created,
            index: None,
            unusable: Some(why.clone()),
            pulled: None,
        },
    }
}

/// Handles `DELETE` of a manifest. By tag, only the tag is deleted. By digest, the manifest is deleted with every tag in the
/// repository that points to it.
pub async fn delete(control: &Control, name: &str, reference: &Reference) -> Reply {
    let digest = lists::find(&control.cache.current(), name, reference)?;
    let changed = change(control, false, |cached| removal(cached, name, reference));
    changed.await.map_err(registry_error)?;
    remove_unused_content(control, &digest).await;
    Ok(StatusCode::ACCEPTED.into_response())
}

fn removal(cached: &CachedState, name: &str, reference: &Reference) -> api::Result<Decision> {
    let (digest, tags): (_, Vec<String>) = match reference {
        Reference::Tag(tag) => (None, vec![tag.clone()]),
        Reference::Digest(digest) => {
            let lead =
                lists::tagged_images(cached, name).filter(|(_, record)| record.target() == digest || record.digest == *digest);
            (Some(digest), lead.map(|(tag, _)| tag.to_owned()).collect())
        }
    };
    let mut decision = Decision::with_summary(format!("delete from {name}"));
    for tag in tags {
        let Some(record) = cached.state.images.get(&format!("{name}:{tag}")) else { continue };
        if let Some(user) = admit::image::deletion_blocker(&cached.state, record) {
            return Err(api::Error::conflict(format!("image {} is used by {user}", record.name)));
        }
        decision = decision.delete(cached, format!("{}{}", store_key::IMAGES, record.name));
    }
    if let Some(digest) = digest.filter(|digest| cached.manifests.contains_key(&format!("{name}@{digest}"))) {
        decision = decision.delete(cached, format!("{}{name}@{digest}", store_key::REGISTRY_MANIFESTS));
    }
    Ok(Decision { unchanged: decision.writes.is_empty(), ..decision })
}
