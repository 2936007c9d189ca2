//! Traits for the image content store of one server.

use crate::Result;
use model::{
    image::{ConfigChange, ImageProgress, LocalImage},
    stream::FileChange,
    view::{BootstrapRequest, PullRequest},
};
use std::{io::Read, path::PathBuf};

/// Fetches blobs of an image, usually from another server. The caller must verify the content that it reads.
pub trait BlobSource: Send + Sync {
    /// Opens the blob `digest` from a server that has `image` (a manifest digest). An error lists the servers that were tried and
    /// their responses.
    fn open(&self, image: &str, digest: &str) -> Result<Box<dyn Read + Send>>;
}

/// A callback that receives progress updates.
pub type Progress<'a> = &'a (dyn Fn(ImageProgress) + Send + Sync);

/// A container's writable layer: the upper directory of its overlay file system.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upper {
    pub path: PathBuf,
    /// The id range by which file owners are shifted, if the container runs in a user namespace.
    pub ids: Option<IdRange>,
}

/// The host user and group ids that map to `0..count` inside a user namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdRange {
    /// The host id of the container's root user.
    pub first: u32,
    /// The number of mapped ids.
    pub count: u32,
}

/// Pruned content that is no longer visible in the store but is still on disk. Dropping the value also deletes the content.
pub struct PrunedContent(Box<dyn FnOnce() -> Result<u64> + Send>);

impl PrunedContent {
    /// Wraps a closure that deletes the content and returns the number of bytes freed.
    pub fn new(remove: impl FnOnce() -> Result<u64> + Send + 'static) -> Self {
        Self(Box::new(remove))
    }

    /// Deletes the content from disk and returns the number of bytes freed. This may be slow, but images can be added in the
    /// meantime.
    pub fn discard(self) -> Result<u64> {
        (self.0)()
    }
}

/// An image that was loaded from an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoadedImage {
    /// The image's full names in the archive, such as `web:1.2`.
    pub names: Vec<String>,
    /// The image as it is now stored locally.
    pub image: LocalImage,
}

/// Creates images from containers' writable layers. This is separate from [`Images`] because only commits and builds use it.
pub trait Commit: Send + Sync {
    /// Creates an image from the local image `base` (a manifest digest), with a container's writable layer on top. If `upper` is
    /// `None` or empty, the new image has the same layers as `base`. `upper` should not be written to during the call. If it is,
    /// the call still succeeds and takes each file in the state in which it finds it.
    fn commit(&self, base: &str, upper: Option<&Upper>, change: &ConfigChange, progress: Progress<'_>) -> Result<LocalImage>;

    /// Lists the files that a container changed relative to the local image `base`. The absolute paths in `ours` are excluded:
    /// they are mount points or files written by Roost.
    fn changes(&self, base: &str, upper: &Upper, ours: &[PathBuf]) -> Result<Vec<FileChange>>;
}

/// Imports images from archive files that users upload. This is separate from [`Images`] because it has different callers.
pub trait Archives: Send + Sync {
    /// Imports an OCI layout, a Docker archive or a root file system. Each is a tar file, plain or compressed with gzip or zstd.
    /// A root file system becomes a single-layer image. An archive with several images is rejected. `name` is only used in
    /// messages.
    fn import(&self, archive: &mut dyn Read, name: &str, progress: Progress<'_>) -> Result<LocalImage>;

    /// Imports all images in an archive. An image that has no name in the archive is given `name`.
    fn load(&self, archive: &mut dyn Read, name: &str, progress: Progress<'_>) -> Result<Vec<LoadedImage>>;

    /// Like [`Self::import`], but the archive must also contain the blobs that are already stored.
    fn import_complete(&self, archive: &mut dyn Read, name: &str, progress: Progress<'_>) -> Result<LocalImage>;

    /// Like [`Self::load`], but the archive must also contain the blobs that are already stored.
    fn load_complete(&self, archive: &mut dyn Read, name: &str, progress: Progress<'_>) -> Result<Vec<LoadedImage>>;
}

/// A server's content store. All content is addressed by digest and verified before it is stored.
///
/// A failed or interrupted call leaves nothing visible, because content is renamed into place once it is complete.
pub trait Images: Commit + Archives {
    /// Lists the images that are complete and unpacked on this server.
    fn list(&self) -> Result<Vec<LocalImage>>;

    /// Returns the image if it is stored on this server.
    fn find(&self, digest: &str) -> Result<Option<LocalImage>>;

    /// Ensures that the image is stored locally, fetching missing blobs from `source`. Concurrent calls for the same digest do
    /// the work once.
    fn ensure(&self, digest: &str, source: &dyn BlobSource, progress: Progress<'_>) -> Result<LocalImage>;

    /// Pulls an image from a registry into the content store.
    fn pull(&self, request: &PullRequest, progress: Progress<'_>) -> Result<LocalImage>;

    /// Creates a base system image from a distribution's packages, using this machine's package sources.
    fn bootstrap(&self, request: &BootstrapRequest, progress: Progress<'_>) -> Result<LocalImage>;

    /// Removes manifests that are not in `keep`, and blobs that no remaining manifest references, from the store. The files stay
    /// on disk until the result is discarded or dropped.
    fn prune(&self, keep: &[String]) -> Result<PrunedContent>;

    /// Opens a blob (a manifest, a configuration or a compressed layer) so that it can be sent to another server.
    fn blob(&self, digest: &str) -> Result<std::fs::File>;
}
