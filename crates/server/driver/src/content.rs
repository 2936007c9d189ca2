//! The content store's interface for registries: chunked uploads, and manifests of any media type.

use crate::{Result, image::Progress};
use model::{
    image::{
        HistoryEntry,
        registry::{HeldManifest, OciError},
    },
    view::{ArchiveFormat, LoginRequest, PullRequest, PushRequest},
};
use std::io::{Read, Write};

/// Manages blob uploads. An upload survives reconnects and process restarts, and expires after an hour of inactivity.
pub trait Uploads: Send + Sync {
    /// Starts an upload and returns its id.
    fn begin(&self) -> Result<String, OciError>;

    /// Returns the number of bytes received so far.
    fn received(&self, upload: &str) -> Result<u64, OciError>;

    /// Appends a chunk and returns the total number of bytes received. If `at` is given, the chunk must start at that offset.
    /// Bytes that were read before the reader failed are kept.
    fn append(&self, upload: &str, at: Option<u64>, bytes: &mut dyn Read) -> Result<u64, OciError>;

    /// Completes an upload. The data is stored as a blob if it matches `digest`, and is discarded otherwise. A blob that no
    /// manifest references is kept for an hour.
    fn finish(&self, upload: &str, digest: &str) -> Result<(), OciError>;

    /// Removes abandoned uploads. Called periodically.
    fn expire(&self) {}

    /// Cancels an upload and discards its data.
    fn cancel(&self, upload: &str) -> Result<(), OciError>;
}

/// Stores manifests byte for byte, and exports images.
pub trait Content: Uploads + Registries {
    /// Stores a manifest or index and protects the blobs that it references, which must already be present.
    fn hold(&self, manifest: &[u8], media_type: &str) -> Result<HeldManifest, OciError>;

    /// Returns the digests of all content stored with [`Content::hold`].
    fn held_digests(&self) -> Vec<String>;

    /// Returns the size of a blob in bytes if it is present, and protects the blob from removal for an hour.
    fn size(&self, digest: &str) -> Option<u64>;

    /// Removes a blob, unless a manifest needs it.
    fn discard(&self, digest: &str) -> Result<(), OciError>;

    /// Returns the steps that built an image, newest first.
    fn history(&self, digest: &str) -> Result<Vec<HistoryEntry>>;

    /// Writes an image to an archive, tagged as `name`.
    fn export(&self, digest: &str, name: &str, format: ArchiveFormat, to: &mut dyn Write) -> Result<()>;
}

/// Operations on external registries other than pulling.
pub trait Registries: Send + Sync {
    /// Checks credentials against a registry. The error explains a rejection.
    fn login(&self, request: &LoginRequest) -> Result<()>;

    /// Pushes an image to a registry and returns its digest there.
    fn push(&self, request: &PushRequest, progress: Progress<'_>) -> Result<String>;

    /// Lists the tags of an image's repository in a registry.
    fn tags(&self, request: &PullRequest) -> Result<Vec<String>>;

    /// Returns the digest of the manifest that a pull would fetch, or `None` if the tag still points to `known` (an index or a
    /// manifest).
    fn changed(&self, request: &PullRequest, known: &str) -> Result<Option<String>>;
}
