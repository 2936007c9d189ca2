//! Copies pushed manifests and their blobs to the servers that [`Registry`] chooses, with the requests of a push.

use super::{blobs, forward, request};
use api::{
    Name,
    image::registry::{Code, HeldManifest, MANIFEST_MAX, OciError},
    path::{BLOBS, MANIFESTS, UPLOADS, segment},
};
use axum::{
    body::{Body, to_bytes},
    http::{HeaderValue, Method, StatusCode, header},
    response::Response,
};
use futures_util::future::BoxFuture;
use serde::Deserialize;
use service::images::{
    SECOND_COPY_TIMEOUT,
    registry::{BlobSource, ManifestCopy, Registry, referenced_digests, unknown_blob},
};
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{Instant, sleep, timeout};
use wire::client::Client;

/// The pause between two searches for missing copies.
const PERIOD: Duration = Duration::from_secs(2);
/// The delay before a failed copy is retried.
const RETRY_DELAY: Duration = Duration::from_secs(60);
/// The longest time for one manifest. The next attempt skips the blobs that have arrived.
const COPY_TIMEOUT: Duration = Duration::from_secs(1800);
/// The maximum nesting depth of indexes that one copy follows.
const MAX_NESTING: usize = 4;

/// Makes the missing copies, one at a time, until shutdown. Agents do not report manifests, so each one is offered once to each
/// manager's server, and again after that server was away.
pub async fn run(registry: Registry) -> Result<(), String> {
    // The time of the next attempt at each copy, or `None` once it exists.
    let mut attempts: BTreeMap<ManifestCopy, Option<Instant>> = BTreeMap::new();
    loop {
        let wanted = registry.wanted_copies().await;
        attempts.retain(|copy, _| wanted.contains(copy));
        for copy in wanted {
            if attempts.get(&copy).is_some_and(|next| next.is_none_or(|next| next > base::env::timer())) {
                continue;
            }
            let outcome = make_copy(&registry, &copy).await;
            if let Err(error) = &outcome {
                tracing::warn!(digest = copy.digest, server = %copy.server, %error, "manifest not copied");
            }
            registry.discard_if_deleted(&copy).await;
            attempts.insert(copy, outcome.is_err().then(|| base::env::timer() + RETRY_DELAY));
        }
        sleep(PERIOD).await;
    }
}

async fn make_copy(registry: &Registry, copy: &ManifestCopy) -> Result<(), OciError> {
    let copier = Copier::new(registry, &copy.repository, &copy.server)?;
    tokio::select! {
        biased;
        _ = timeout(COPY_TIMEOUT, registry.wait_until_away(&copy.server)) => Err(failure("the server does not answer in time")),
        outcome = copier.copy_manifest(&copy.digest, &copy.media_type, MAX_NESTING) => outcome,
    }
}

/// Copies a manifest that is being pushed to one other manager, if there is any. A failure does not fail the push, and leaves the
/// copy to [`run`].
pub async fn make_second_copy(registry: &Registry, repository: &str, held: &HeldManifest) {
    let attempts = async {
        for server in registry.other_managers() {
            let Ok(copier) = Copier::new(registry, repository, &server) else { continue };
            let Err(error) = copier.copy_manifest(&held.digest, &held.media_type, MAX_NESTING).await else { return };
            tracing::warn!(digest = held.digest, %server, %error, "manifest not copied");
        }
    };
    if timeout(SECOND_COPY_TIMEOUT, attempts).await.is_err() {
        tracing::warn!(digest = held.digest, "a pushed manifest is still on one server only");
    }
}

/// The entries of an index. Any other manifest has none.
#[derive(Default, Deserialize)]
struct Index {
    manifests: Vec<IndexEntry>,
}

#[derive(Deserialize)]
struct IndexEntry {
    digest: String,
    #[serde(default, rename = "mediaType")]
    media_type: String,
}

/// Copies content to one agent.
struct Copier {
    sources: Vec<BlobSource>,
    target: Client,
}

impl Copier {
    fn new(registry: &Registry, repository: &str, server: &Name) -> Result<Self, OciError> {
        Ok(Self { sources: registry.blob_sources(repository), target: registry.agent(server)? })
    }

    /// Stores a manifest on the target. If the target refuses it for lack of content, copies that content first.
    fn copy_manifest<'a>(&'a self, digest: &'a str, media_type: &'a str, depth: usize) -> BoxFuture<'a, Result<(), OciError>> {
        Box::pin(async move {
            let bytes = blobs::read_small(&self.sources, digest, MANIFEST_MAX).await?.ok_or_else(|| unknown_blob(digest))?;
            let mut answer = self.offer_manifest(&bytes, media_type).await?;
            if answer.status() == StatusCode::NOT_FOUND && depth > 0 {
                let index: Index = serde_json::from_slice(&bytes).unwrap_or_default();
                for entry in index.manifests {
                    self.copy_manifest(&entry.digest, &entry.media_type, depth - 1).await?;
                }
                for blob in referenced_digests(&bytes).unwrap_or_default() {
                    self.copy_blob(&blob).await?;
                }
                answer = self.offer_manifest(&bytes, media_type).await?;
            }
            require_success(answer).await.map(drop)
        })
    }

    async fn offer_manifest(&self, bytes: &[u8], media_type: &str) -> Result<Response, OciError> {
        let mut offer = request(Method::POST, MANIFESTS)?;
        let media_type = HeaderValue::from_str(media_type).map_err(|_| failure("the media type is invalid"))?;
        offer.headers_mut().insert(header::CONTENT_TYPE, media_type);
        *offer.body_mut() = Body::from(bytes.to_vec());
        forward(&self.target, offer, MANIFESTS).await
    }

    /// Streams a blob to the target, unless it is there. The target verifies the digest.
    async fn copy_blob(&self, digest: &str) -> Result<(), OciError> {
        let path = format!("{BLOBS}/{}", segment(digest));
        let present = forward(&self.target, request(Method::HEAD, &path)?, &path).await?;
        if present.status().is_success() {
            return Ok(());
        }
        let content = blobs::get(self.sources.clone(), digest, request(Method::GET, &path)?).await.map_err(|error| error.0)?;
        let content = require_success(content).await?;
        let begun = require_success(forward(&self.target, request(Method::POST, UPLOADS)?, UPLOADS).await?).await?;
        let id = begun.headers().get("docker-upload-uuid").and_then(|id| id.to_str().ok());
        let upload = format!("{UPLOADS}/{}", segment(id.ok_or_else(|| failure("the upload has no id"))?));
        let path = format!("{upload}?digest={}", segment(digest));
        let mut finish = request(Method::PUT, &path)?;
        *finish.body_mut() = content.into_body();
        let answer = forward(&self.target, finish, &path).await;
        if !answer.as_ref().is_ok_and(|answer| answer.status().is_success()) {
            // Otherwise each retry would leave another partial file until the uploads expire.
            let _ = forward(&self.target, request(Method::DELETE, &upload)?, &upload).await;
        }
        require_success(answer?).await.map(drop)
    }
}

async fn require_success(answer: Response) -> Result<Response, OciError> {
    let status = answer.status();
    if status.is_success() {
        return Ok(answer);
    }
    let body = to_bytes(answer.into_body(), MANIFEST_MAX).await.unwrap_or_default();
    Err(failure(&format!("the agent answered {status}: {}", String::from_utf8_lossy(&body))))
}

fn failure(message: &str) -> OciError {
    OciError::new(Code::Unknown, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::{Router, extract::State, http::Uri, response::IntoResponse as _};
    use base::supervise::Scope;
    use bytes::Bytes;
    use serde_json::json;
    use sha2::{Digest as _, Sha256};
    use std::sync::{Arc, Mutex};
    use wire::identity::{Authority, Subject};

    /// The blobs of a fake agent, by digest.
    type Content = Arc<Mutex<BTreeMap<String, Bytes>>>;

    fn add(content: &Content, bytes: impl Into<Bytes>) -> String {
        let bytes: Bytes = bytes.into();
        let digest = format!("sha256:{}", hex::encode(Sha256::digest(&bytes)));
        content.lock().unwrap().insert(digest.clone(), bytes);
        digest
    }

    async fn respond(State(content): State<Content>, uri: Uri, body: Bytes) -> Response {
        let (held, path) = (content.lock().unwrap().clone(), uri.path());
        if path.starts_with(BLOBS) {
            let digest = format!("sha256:{}", &path[path.len() - 64..]);
            return held.get(&digest).cloned().ok_or(StatusCode::NOT_FOUND).into_response();
        }
        if path == UPLOADS {
            return [("docker-upload-uuid", "1")].into_response();
        }
        if path == MANIFESTS && !referenced_digests(&body).unwrap().iter().all(|digest| held.contains_key(digest)) {
            return StatusCode::NOT_FOUND.into_response();
        }
        add(&content, body).into_response()
    }

    async fn agent(content: &Content, scope: &Scope) -> Client {
        let subject = Subject::Server("s1".parse().unwrap());
        let identity = Authority::create("home").unwrap().issue(&subject, Duration::from_secs(600), &[]).unwrap();
        let listener = wire::server::bind(([127, 0, 0, 1], 0).into()).await.unwrap();
        let client = Client::tls(listener.local_addr().unwrap(), &identity).unwrap();
        let router = Router::new().fallback(respond).with_state(Arc::clone(content));
        let serving = wire::server::serve_tls_on(router, listener, identity, scope.clone());
        scope.job(async move { serving.await.unwrap() });
        client
    }

    #[tokio::test]
    async fn an_index_is_copied_with_its_manifests_and_their_blobs() {
        let (from, to, scope) = (Content::default(), Content::default(), Scope::new());
        let entries = ["amd64", "arm64"].map(|config| {
            let manifest = json!({"config": {"digest": add(&from, config)}, "layers": [{"digest": add(&from, "layer")}]});
            json!({"digest": add(&from, manifest.to_string()), "mediaType": "manifest"})
        });
        let index = add(&from, json!({"manifests": entries}).to_string());
        let (source, target) = (agent(&from, &scope).await, agent(&to, &scope).await);
        let sources = vec![BlobSource { agent: target.clone(), is_own: true }, BlobSource { agent: source, is_own: false }];
        let copier = Copier { sources, target };
        copier.copy_manifest(&index, "index", MAX_NESTING).await.unwrap();
        assert_eq!(*to.lock().unwrap(), *from.lock().unwrap());
        let broken = add(&from, json!({"config": {"digest": add(&Content::default(), "lost")}}).to_string());
        assert_eq!(copier.copy_manifest(&broken, "manifest", MAX_NESTING).await.unwrap_err().code, Code::BlobUnknown);
    }
}
