//! Serves blobs from the manager's content store, or from the first other server that has them.

use super::{DIGEST, Reply, for_agent, forward, forward_to_own, own_agent, request};
use api::{
    image::registry::{MANIFEST_MAX, OciError},
    path::{BLOBS, segment},
};
use axum::{
    body::{Body, to_bytes},
    extract::Request,
    http::{HeaderValue, Method, StatusCode, header},
    response::Response,
};
use service::images::registry::{BlobSource, Registry, RegistryCaller, referenced_digests, registry_error, unknown_blob};
use sha2::{Digest as _, Sha256};

/// Handles `GET` and `HEAD` of a blob, including range requests.
pub async fn get(sources: Vec<BlobSource>, digest: &str, incoming: Request) -> Reply {
    let path = format!("{BLOBS}/{}", segment(digest));
    for BlobSource { agent, is_own } in sources {
        let mut again = request(incoming.method().clone(), &path)?;
        *again.headers_mut() = incoming.headers().clone();
        let mut answer = if is_own {
            own_agent::forward(&agent, for_agent(again, &path)?).await?
        } else {
            let Ok(answer) = forward(&agent, again, &path).await else { continue };
            answer
        };
        if answer.status() != StatusCode::NOT_FOUND {
            if let (Ok(value), Ok(tag)) = (HeaderValue::try_from(digest), HeaderValue::try_from(format!("\"{digest}\""))) {
                answer.headers_mut().insert(DIGEST, value);
                answer.headers_mut().insert(header::ETAG, tag);
            }
            return Ok(answer);
        }
    }
    Err(unknown_blob(digest).into())
}

/// Whether a caller may read a blob, mount it, or refer to it in a manifest.
pub async fn may_use(registry: &Registry, caller: &RegistryCaller, digest: &str) -> bool {
    if registry.may_use_blob(caller, digest) {
        return true;
    }
    let sources = registry.blob_sources(&caller.repository);
    for manifest in registry.unindexed_manifests(caller) {
        let Ok(Some(bytes)) = read_small(&sources, &manifest, MANIFEST_MAX).await else { continue };
        if manifest == digest || referenced_digests(&bytes).unwrap_or_default().iter().any(|named| named == digest) {
            return true;
        }
    }
    false
}

/// Handles `DELETE` of a blob.
pub async fn delete(registry: &Registry, digest: &str, incoming: Request) -> Reply {
    Ok(forward_to_own(registry, incoming, &format!("{BLOBS}/{}", segment(digest))).await?)
}

/// Whether the manager's server has the blob. Asking also protects the blob from pruning for a while.
pub async fn has_local_blob(registry: &Registry, digest: &str) -> Result<bool, OciError> {
    let path = format!("{BLOBS}/{}", segment(digest));
    let answer = forward_to_own(registry, request(Method::HEAD, &path)?, &path).await?;
    Ok(answer.status().is_success())
}

/// Reads a blob of at most `limit` bytes and verifies its digest. Returns `None` if no server has it.
pub async fn read_small(sources: &[BlobSource], digest: &str, limit: usize) -> Result<Option<Vec<u8>>, OciError> {
    let path = format!("{BLOBS}/{}", segment(digest));
    let mut last = None;
    for BlobSource { agent, .. } in sources {
        let answer: Response<Body> = match forward(agent, request(Method::GET, &path)?, &path).await {
            Ok(answer) if answer.status().is_success() => answer,
            Ok(_) => continue,
            Err(refusal) => {
                last.get_or_insert(refusal);
                continue;
            }
        };
        let broken = |error: axum::Error| registry_error(api::Error::failed(format!("{digest} cannot be read: {error}")));
        let bytes = to_bytes(answer.into_body(), limit).await.map_err(broken)?;
        if format!("sha256:{}", hex::encode(Sha256::digest(&bytes))) == digest {
            return Ok(Some(bytes.to_vec()));
        }
    }
    last.map_or(Ok(None), Err)
}
