//! What says that something in the store is complete: markers of images, and of manifests that are kept as they came. Each is written
//! when all it promises is in place.

use crate::{
    error::{Result, io_error},
    format::{digest::Digest, manifest},
    store::layout::{Layout, Staging},
};
use api::image::ImageConfig;
use nix::{
    errno::Errno,
    fcntl::{AT_FDCWD, RenameFlags, renameat2},
};
use serde::{Deserialize, Serialize};
use std::fs;

/// Version of [`Marker`], and of [`Held`].
const FORMAT: u32 = 1;

/// Says that an image is complete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marker {
    /// Version of this format.
    format: u32,
    /// Of the manifest.
    pub manifest: Digest,
    /// Of the configuration.
    pub configuration: Digest,
    /// Lowest first, as in the manifest.
    pub layers: Vec<MarkedLayer>,
    /// Layers below this one are hidden by it entirely.
    pub lowest: usize,
    /// How to run it.
    pub config: ImageConfig,
    /// Written before its content was sure to be on the disk: it holds for this run of the kernel only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boot: Option<String>,
}

/// A layer of a marker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkedLayer {
    /// Of the blob.
    pub digest: Digest,
    /// Of the uncompressed archive: where it is unpacked.
    pub diff_id: Digest,
    /// Bytes of the blob.
    pub size: u64,
}

impl Marker {
    /// A marker of the current version.
    pub const fn new(manifest: Digest, configuration: Digest, layers: Vec<MarkedLayer>, config: ImageConfig) -> Self {
        Self { format: FORMAT, manifest, configuration, layers, lowest: 0, config, boot: None }
    }

    /// Every blob it needs.
    pub fn blobs(&self) -> impl Iterator<Item = &Digest> {
        [&self.manifest, &self.configuration].into_iter().chain(self.layers.iter().map(|l| &l.digest))
    }

    /// Everything it promises is there.
    fn is_complete(&self, layout: &Layout) -> bool {
        self.format == FORMAT
            && self.boot.as_ref().is_none_or(|boot| *boot == boot_id())
            && self.blobs().all(|d| layout.blob(d).is_file())
            && self.layers.iter().all(|l| layout.layer(&l.diff_id).join("fs").is_dir())
    }

    /// The markers of all images that are complete. One that is not, or cannot be read, is removed.
    pub fn load_all(layout: &Layout) -> Result<Vec<Self>> {
        let dir = layout.dir.join("images");
        let mut found = Vec::new();
        for entry in fs::read_dir(&dir).map_err(io_error("list", &dir))? {
            let path = entry.map_err(io_error("list", &dir))?.path();
            let bytes = fs::read(&path).map_err(io_error("read", &path))?;
            match serde_json::from_slice::<Self>(&bytes) {
                Ok(marker) if marker.is_complete(layout) && layout.marker(&marker.manifest) == path => found.push(marker),
                _ => {
                    tracing::warn!(path = %path.display(), "an image is incomplete and is forgotten");
                    fs::remove_file(&path).map_err(io_error("remove", &path))?;
                }
            }
        }
        Ok(found)
    }

    /// Writes it, whole or not at all.
    pub fn write(&self, layout: &Layout, staging: &Staging) -> Result<()> {
        let bytes = manifest::write(self)?;
        // One that holds for this run of the kernel only need not survive it.
        let temporary = if self.boot.is_some() { staging.write_unsynced(&bytes)? } else { staging.write_synced(&bytes)? };
        let path = layout.marker(&self.manifest);
        fs::rename(&temporary, &path).map_err(io_error("write", &path))
    }

    /// Its content is on the disk: it holds from now on, if it is still there.
    pub fn mark_durable(&self, layout: &Layout) -> Result<()> {
        let path = layout.marker(&self.manifest);
        let settled = Self { boot: None, ..self.clone() };
        let staging = layout.staging()?;
        let fresh = staging.write_synced(&manifest::write(&settled)?)?;
        // Exchanged, not renamed: an image that was removed meanwhile must not come back.
        match renameat2(AT_FDCWD, &fresh, AT_FDCWD, &path, RenameFlags::RENAME_EXCHANGE) {
            Ok(()) | Err(Errno::ENOENT) => Ok(()),
            Err(e) => Err(io_error("write", &path)(e.into())),
        }
    }
}

/// Which run of the kernel this is (random(4), `boot_id`); empty, and so no run at all, when it cannot be told.
pub fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
}

/// Says that a manifest is kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldMarker {
    /// Version of this format.
    format: u32,
    /// Of the manifest.
    pub digest: Digest,
    /// Content that stays as long as it does.
    pub references: Vec<Digest>,
}

impl HeldMarker {
    /// A marker of the current version.
    pub const fn new(digest: Digest, references: Vec<Digest>) -> Self {
        Self { format: FORMAT, digest, references }
    }

    /// Writes it, whole or not at all.
    pub fn write(&self, layout: &Layout, staging: &Staging) -> Result<()> {
        let path = layout.held(&self.digest);
        fs::rename(staging.write_synced(&manifest::write(self)?)?, &path).map_err(io_error("write", &path))
    }

    /// Every one that is complete. One that is not, or cannot be read, is removed.
    pub fn load_all(layout: &Layout) -> Result<Vec<Self>> {
        let dir = layout.dir.join("held");
        let mut found = Vec::new();
        for entry in fs::read_dir(&dir).map_err(io_error("list", &dir))? {
            let path = entry.map_err(io_error("list", &dir))?.path();
            let bytes = fs::read(&path).map_err(io_error("read", &path))?;
            match serde_json::from_slice::<Self>(&bytes) {
                Ok(held) if held.format == FORMAT && held.blobs().all(|d| layout.blob(d).is_file()) => found.push(held),
                _ => {
                    tracing::warn!(path = %path.display(), "a manifest is incomplete and is forgotten");
                    fs::remove_file(&path).map_err(io_error("remove", &path))?;
                }
            }
        }
        Ok(found)
    }

    /// Everything that stays because of it.
    pub fn blobs(&self) -> impl Iterator<Item = &Digest> {
        std::iter::once(&self.digest).chain(&self.references)
    }
}
