//! Limits a worker to the blobs of the images that the manager lists for it.

use crate::{engine::context::AgentContext, manager::leader::ManagerLocation};
use axum::{
    extract::{FromRequestParts, Path},
    http::request::Parts,
};
use base::supervise::Scope;
use model::{Error, Name, image::registry::MANIFEST_MAX, path};
use serde_json::Value;
use std::{
    io::{BufReader, Read},
    sync::Arc,
    time::Duration,
};
use wire::server::ApiError;

/// The longest wait for the manager. It is shorter than the worker's wait for the blob.
const MANAGER_TIMEOUT: Duration = Duration::from_secs(3);

/// Marks the request of a worker.
#[derive(Clone)]
pub struct FromWorker(pub Name);

/// The digest in the request's path, if the caller may read that blob.
pub struct ReadableBlob(pub String);

impl FromRequestParts<Arc<AgentContext>> for ReadableBlob {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, ctx: &Arc<AgentContext>) -> Result<Self, ApiError> {
        let Path(digest) = Path::<String>::from_request_parts(parts, ctx).await.map_err(|why| Error::usage(why.body_text()))?;
        let Some(FromWorker(worker)) = parts.extensions.get::<FromWorker>().cloned() else { return Ok(Self(digest)) };
        let manager = parts.extensions.get::<Arc<ManagerLocation>>().ok_or_else(|| Error::unreachable("no manager is known"))?;
        let client = manager.link().client.with_timeout(MANAGER_TIMEOUT);
        let allowed = client.get::<Vec<String>>(&format!("{}/{worker}", path::AGENT_IMAGES)).await?;
        let (store, blob) = (Arc::clone(&ctx.drivers.images), digest.clone());
        let is_needed = Scope::blocking(move || {
            allowed.contains(&blob) || allowed.iter().any(|image| store.blob(image).is_ok_and(|file| lists(file, &blob)))
        });
        if is_needed.await.unwrap_or(false) {
            return Ok(Self(digest));
        }
        Err(Error::not_allowed(format!("server {worker} is a worker, and no image here that it needs has that blob")).into())
    }
}

/// Whether a manifest has this blob as its configuration or as a layer.
fn lists(manifest: impl Read, digest: &str) -> bool {
    let manifest: Value = serde_json::from_reader(BufReader::new(manifest.take(MANIFEST_MAX as u64))).unwrap_or_default();
    let layers = manifest["layers"].as_array().into_iter().flatten();
    layers.chain([&manifest["config"]]).any(|blob| blob["digest"].as_str() == Some(digest))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_has_only_its_configuration_and_layers() {
        let manifest = r#"{"config": {"digest": "a"}, "layers": [{"digest": "b"}], "subject": {"digest": "c"}}"#;
        assert_eq!(["a", "b", "c"].map(|digest| lists(manifest.as_bytes(), digest)), [true, true, false]);
        assert!(!lists(std::io::empty(), "a"));
    }
}
