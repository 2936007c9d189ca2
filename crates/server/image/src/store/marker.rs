//! Marker files, which record that an image or a verbatim manifest is complete. A marker is written only after all the content
//! that it references is in place.

use crate::{
    error::{Result, io_error},
    format::{digest::Digest, manifest},
    store::layout::{Layout, Staging},
};
use model::image::ImageConfig;
use nix::{
    errno::Errno,
    fcntl::{AT_FDCWD, RenameFlags, renameat2},
};
use serde::{Deserialize, Serialize};
use std::fs;

/// The file format version of [`Marker`] and [`HeldMarker`].
const FORMAT: u32 = 1;

/// The record that an image is completely stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marker {
    /// Version of this format.
    format: u32,
    /// The digest of the manifest.
    pub manifest: Digest,
    /// The digest of the image configuration.
    pub configuration: Digest,
    /// The layers, lowest first, as in the manifest.
    pub layers: Vec<MarkedLayer>,
    /// The index of the lowest visible layer. That layer's root is an opaque directory, which hides any layers below it.
    pub lowest: usize,
    /// The settings for running the image.
    pub config: ImageConfig,
    /// The kernel's boot id, set while the content may not be flushed to disk yet. The marker is then valid only until the next
    /// reboot.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boot: Option<String>,
}

/// One layer of an image, as recorded in its marker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkedLayer {
    /// The digest of the layer's blob.
    pub digest: Digest,
    /// The digest of the uncompressed archive, which names the directory of the unpacked layer.
    pub diff_id: Digest,
    /// The size of the blob, in bytes.
    pub size: u64,
}

impl Marker {
    /// Creates a marker in the current format version.
    pub const fn new(manifest: Digest, configuration: Digest, layers: Vec<MarkedLayer>, config: ImageConfig) -> Self {
        Self { format: FORMAT, manifest, configuration, layers, lowest: 0, config, boot: None }
    }

    /// Returns the digests of the manifest, the configuration and all layers.
    pub fn blobs(&self) -> impl Iterator<Item = &Digest> {
        [&self.manifest, &self.configuration].into_iter().chain(self.layers.iter().map(|l| &l.digest))
    }

    /// Whether the marker is valid and all its blobs and unpacked layers exist.
    fn is_complete(&self, layout: &Layout) -> bool {
        self.format == FORMAT
            && self.boot.as_ref().is_none_or(|boot| *boot == boot_id())
            && self.blobs().all(|d| layout.blob(d).is_file())
            && self.layers.iter().all(|l| layout.layer(&l.diff_id).join("fs").is_dir())
    }

    /// Loads the markers of all complete images. Incomplete or malformed markers are deleted.
    pub fn load_all(layout: &Layout) -> Result<Vec<Self>> {
        let dir = layout.dir.join("images");
        let mut found = Vec::new();
        for entry in fs::read_dir(&dir).map_err(io_error("list", &dir))? {
            let path = entry.map_err(io_error("list", &dir))?.path();
            let bytes = fs::read(&path).map_err(io_error("read", &path))?;
            match serde_json::from_slice::<Self>(&bytes) {
                Ok(marker) if marker.is_complete(layout) && layout.marker(&marker.manifest) == path => found.push(marker),
                _ => {
                    tracing::warn!(path = %path.display(), "removing the marker of an incomplete image");
                    fs::remove_file(&path).map_err(io_error("remove", &path))?;
                }
            }
        }
        Ok(found)
    }

    /// Writes the marker atomically.
    pub fn write(&self, layout: &Layout, staging: &Staging) -> Result<()> {
        let bytes = manifest::write(self)?;
        // A marker with a boot id is invalid after a reboot, so it needs no fsync.
        let temporary = if self.boot.is_some() { staging.write_unsynced(&bytes)? } else { staging.write_synced(&bytes)? };
        let path = layout.marker(&self.manifest);
        fs::rename(&temporary, &path).map_err(io_error("write", &path))
    }

    /// Clears the boot id in the marker file, once the content is flushed to disk. Does nothing if the image was removed.
    pub fn mark_durable(&self, layout: &Layout) -> Result<()> {
        let path = layout.marker(&self.manifest);
        let settled = Self { boot: None, ..self.clone() };
        let staging = layout.staging()?;
        let fresh = staging.write_synced(&manifest::write(&settled)?)?;
        // Use `RENAME_EXCHANGE`, which fails if the target is gone. A plain rename would restore the marker of an image that was
        // just removed.
        match renameat2(AT_FDCWD, &fresh, AT_FDCWD, &path, RenameFlags::RENAME_EXCHANGE) {
            Ok(()) | Err(Errno::ENOENT) => Ok(()),
            Err(e) => Err(io_error("write", &path)(e.into())),
        }
    }
}

/// Returns the kernel's boot id (random(4), `boot_id`), or an empty string if it cannot be read.
pub fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
}

/// The record that a manifest or index is stored verbatim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldMarker {
    /// Version of this format.
    format: u32,
    /// The digest of the manifest.
    pub digest: Digest,
    /// The blobs that are retained for as long as the manifest is.
    pub references: Vec<Digest>,
}

impl HeldMarker {
    /// Creates a marker in the current format version.
    pub const fn new(digest: Digest, references: Vec<Digest>) -> Self {
        Self { format: FORMAT, digest, references }
    }

    /// Writes the marker atomically.
    pub fn write(&self, layout: &Layout, staging: &Staging) -> Result<()> {
        let path = layout.verbatim_marker(&self.digest);
        fs::rename(staging.write_synced(&manifest::write(self)?)?, &path).map_err(io_error("write", &path))
    }

    /// Loads the markers of all complete manifests. Incomplete or malformed markers are deleted.
    pub fn load_all(layout: &Layout) -> Result<Vec<Self>> {
        let dir = layout.dir.join("held");
        let mut found = Vec::new();
        for entry in fs::read_dir(&dir).map_err(io_error("list", &dir))? {
            let path = entry.map_err(io_error("list", &dir))?.path();
            let bytes = fs::read(&path).map_err(io_error("read", &path))?;
            match serde_json::from_slice::<Self>(&bytes) {
                Ok(held) if held.format == FORMAT && held.blobs().all(|d| layout.blob(d).is_file()) => found.push(held),
                _ => {
                    tracing::warn!(path = %path.display(), "removing the marker of an incomplete manifest");
                    fs::remove_file(&path).map_err(io_error("remove", &path))?;
                }
            }
        }
        Ok(found)
    }

    /// Returns the digests of the manifest and of all blobs that it retains.
    pub fn blobs(&self) -> impl Iterator<Item = &Digest> {
        std::iter::once(&self.digest).chain(&self.references)
    }
}
