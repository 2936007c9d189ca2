//! A content store as registries see it: uploads that come in pieces, and manifests of whatever kind.

use crate::{Result, image::Progress};
use api::{
    image::{
        HistoryEntry,
        registry::{HeldManifest, OciError},
    },
    view::{ArchiveFormat, LoginRequest, PullRequest, PushRequest},
};
use std::io::{Read, Write};

/// Blobs on their way in. An upload outlives connections and processes; one that nobody touches for an hour goes.
pub trait Uploads: Send + Sync {
    /// Begins one; gives its name.
    fn begin(&self) -> Result<String, OciError>;

    /// Bytes of it that have come.
    fn received(&self, upload: &str) -> Result<u64, OciError>;

    /// Takes more. `at` is where it must begin, if whoever sends it says so. What came before a reader fails stays. Gives the
    /// bytes that have come in all.
    fn append(&self, upload: &str, at: Option<u64>, bytes: &mut dyn Read) -> Result<u64, OciError>;

    /// It is whole, and is content if it has this digest; else it is gone. Content that no manifest needs stays for an hour.
    fn finish(&self, upload: &str, digest: &str) -> Result<(), OciError>;

    /// Forgets those that have come to nothing. Called now and then.
    fn expire(&self) {}

    /// Forgets it.
    fn cancel(&self, upload: &str) -> Result<(), OciError>;
}

/// Manifests that are kept as they came, and the ways out.
pub trait Content: Uploads + Registries {
    /// Keeps a manifest or index, and what it names, which must be here.
    fn hold(&self, manifest: &[u8], media_type: &str) -> Result<HeldManifest, OciError>;

    /// Digests of all that is kept so.
    fn held(&self) -> Vec<String>;

    /// Bytes of a blob, if it is here; who asks has an hour to make use of it.
    fn size(&self, digest: &str) -> Option<u64>;

    /// Removes a blob, unless a manifest needs it.
    fn discard(&self, digest: &str) -> Result<(), OciError>;

    /// By which steps an image was made, the last one first.
    fn history(&self, digest: &str) -> Result<Vec<HistoryEntry>>;

    /// Writes an image as an archive that names it `name`.
    fn export(&self, digest: &str, name: &str, format: ArchiveFormat, to: &mut dyn Write) -> Result<()>;
}

/// What is spoken with registries elsewhere, beside pulls.
pub trait Registries: Send + Sync {
    /// Asks a registry whether it takes a login. An error says why not.
    fn login(&self, request: &LoginRequest) -> Result<()>;

    /// Pushes an image to a registry. Gives the digest it has there.
    fn push(&self, request: &PushRequest, progress: Progress<'_>) -> Result<String>;

    /// Tags that a registry has in an image's repository.
    fn tags(&self, request: &PullRequest) -> Result<Vec<String>>;

    /// The digest of the manifest that a pull would bring. None if the tag still leads to `known`, an index or a manifest.
    fn changed(&self, request: &PullRequest, known: &str) -> Result<Option<String>>;
}
