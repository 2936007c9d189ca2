//! Stores manifests and indexes byte for byte: those that clients pushed, and the indexes from which pulled images were chosen.

use crate::{
    error::{Error, io_error},
    format::{
        digest::Digest,
        manifest::{self, Configuration, Descriptor, Document, MAX_CONFIG, MAX_MANIFEST},
    },
    store::{ContentStore, layout::Layout, marker::HeldMarker},
};
use model::{
    Bytes,
    image::registry::{Code, HeldManifest, OciError, Runnable},
};
use std::fs;

/// Validates and stores a pushed manifest or index.
pub fn hold(store: &ContentStore, bytes: &[u8], media_type: &str) -> Result<HeldManifest, OciError> {
    if bytes.len() as u64 > MAX_MANIFEST {
        return Err(OciError::new(Code::SizeInvalid, format!("the manifest has more than {MAX_MANIFEST} bytes")));
    }
    let invalid = |error: Error| OciError::new(Code::ManifestInvalid, error.to_string());
    let document = Document::parse(bytes, "the manifest").map_err(invalid)?;
    let media_type = &normalise_media_type(media_type);
    if let Some(inner) = document.media_type.as_deref().filter(|inner| normalise_media_type(inner) != *media_type) {
        return Err(OciError::new(
            Code::ManifestInvalid,
            format!("the manifest has the media type {inner}, but the request has {media_type}"),
        ));
    }
    store_manifest(store, bytes, document.descriptors().collect())?;
    Ok(describe(store, bytes, document, media_type))
}

/// Returns a media type in lower case and without parameters, since neither affects its identity (RFC 9110, section 8.3.1).
fn normalise_media_type(media_type: &str) -> String {
    media_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}

/// Stores the multi-platform index from which a pulled image was chosen. The index retains those of its manifests that are in the
/// store.
pub fn hold_index(store: &ContentStore, bytes: &[u8]) -> Result<(), Error> {
    let document = Document::parse(bytes, "the index")?;
    let here = document.descriptors().filter(|descriptor| store.blob_size(&descriptor.digest).is_some()).collect();
    store_manifest(store, bytes, here).map_err(|refusal| Error::content(refusal.message))
}

/// Stores a manifest, and the marker file that protects it and the blobs in `named`. Fails unless all those blobs are in the
/// store.
fn store_manifest(store: &ContentStore, bytes: &[u8], named: Vec<&Descriptor>) -> Result<(), OciError> {
    let layout = store.layout();
    let staging = layout.staging()?;
    let staged = staging.write_synced(bytes)?;
    let references: Vec<Digest> = named.iter().map(|descriptor| descriptor.digest.clone()).collect();
    let held = HeldMarker::new(Digest::compute(bytes), references);
    store.hold_with(held, |held| {
        for descriptor in &named {
            require_blob(layout, descriptor)?;
        }
        let blob = layout.blob(&held.digest);
        fs::rename(&staged, &blob).map_err(io_error("put in place", &blob))?;
        held.write(layout, &staging)?;
        for digest in &held.references {
            layout.clear_arrival(digest);
        }
        Ok(())
    })
}

fn require_blob(layout: &Layout, descriptor: &Descriptor) -> Result<(), OciError> {
    let digest = &descriptor.digest;
    let missing = || OciError::new(Code::ManifestBlobUnknown, format!("the manifest names {digest}, which was not pushed"));
    match fs::metadata(layout.blob(digest)).map_err(|_| missing())?.len() {
        size if size == descriptor.size => Ok(()),
        size => Err(OciError::new(
            Code::ManifestInvalid,
            format!("the manifest says that {digest} has {} bytes, but it has {size}", descriptor.size),
        )),
    }
}

fn describe(store: &ContentStore, bytes: &[u8], document: Document, media_type: &str) -> HeldManifest {
    let configured = document.config.as_ref().map(|config| config.media_type.clone());
    HeldManifest {
        digest: Digest::compute(bytes).to_string(),
        media_type: media_type.to_owned(),
        size: bytes.len() as u64,
        artifact_type: document.artifact_type.clone().or(configured).filter(|kind| !kind.is_empty()),
        subject: document.subject.as_ref().map(|subject| subject.digest.to_string()),
        annotations: document.annotations.clone(),
        manifests: document.manifests.iter().map(|inner| inner.digest.to_string()).collect(),
        runs: runnable_image(store, &Digest::compute(bytes), document)
            .unwrap_or_else(|error| Runnable::Nothing(error.to_string())),
    }
}

/// Returns the image that this server would run for a stored manifest or index, or the reason why it is not runnable.
fn runnable_image(store: &ContentStore, digest: &Digest, document: Document) -> Result<Runnable, Error> {
    if !document.manifests.is_empty() {
        let chosen = manifest::choose(&document.manifests, "it")?.digest.clone();
        let inner = Document::parse(&store.read(&chosen, MAX_MANIFEST)?, "its manifest")?;
        if !inner.manifests.is_empty() {
            return Err(Error::content("it is a nested index, which cannot be run"));
        }
        return runnable_image(store, &chosen, inner);
    }
    let media_type = document.config.as_ref().map(|config| config.media_type.clone()).unwrap_or_default();
    if !manifest::CONFIG_TYPES.contains(&media_type.as_str()) {
        let kind = document.artifact_type.unwrap_or(media_type);
        return Err(Error::content(format!("it is not an image, but an artifact of type {kind:?}")));
    }
    let manifest = document.manifest("it")?;
    let config = Configuration::parse(&store.read(&manifest.config.digest, MAX_CONFIG)?, manifest.layers.len())?;
    config.check_platform("it")?;
    let size = Bytes(manifest.layers.iter().map(|layer| layer.size).sum());
    Ok(Runnable::Image { digest: digest.to_string(), size, config: Box::new(config.summary()) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn media_type_ignores_parameters_and_case() {
        let plain = "application/vnd.oci.image.manifest.v1+json";
        for same in [plain, "Application/VND.OCI.Image.Manifest.V1+JSON", &format!(" {plain} ; charset=utf-8")] {
            assert_eq!(normalise_media_type(same), plain, "{same}");
        }
        assert_ne!(normalise_media_type("application/json"), plain);
    }
}
