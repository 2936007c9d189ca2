//! The store's error type.

use crate::KeyState;

/// A `Result` whose error type defaults to [`StoreError`].
pub type Result<T, E = StoreError> = std::result::Result<T, E>;

/// An error from a store. Only [`StoreError::Refused`] is worth retrying, after reading the current state again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// A guard did not hold, because its key has changed since it was read. Nothing was written.
    #[error("commit refused: key `{key}` is {found}, expected {expected}")]
    Refused {
        /// The key of the first guard that did not hold.
        key: String,
        /// The state of the key that the guard required.
        expected: KeyState,
        /// The actual state of the key.
        found: KeyState,
    },
    /// The commit exceeds a size limit. Nothing was written.
    #[error("commit refused: {what} of {found} is over the limit of {limit}")]
    TooLarge {
        /// The quantity that exceeds its limit, such as `value in bytes` or `number of writes`.
        what: &'static str,
        /// The actual size or count.
        found: usize,
        /// The maximum size or count.
        limit: usize,
    },
    /// The commit has an empty key. Nothing was written.
    #[error("commit refused: a key is empty; a key has 1 to {} bytes", crate::MAX_KEY)]
    EmptyKey,
    /// The store's file was written by a newer version of Roost.
    #[error(
        "store {path}: has format {found}, but this version reads formats up to {known}; run the version that wrote it or a newer one"
    )]
    Format {
        /// The path of the store's file.
        path: String,
        /// The file's format version.
        found: u64,
        /// The newest format version that this build supports.
        known: u64,
    },
    /// Accessing the store's file failed. A commit that fails this way may or may not have been written, and further calls fail
    /// until the store is reopened.
    #[error("store {path}: {cause}")]
    Io {
        /// The path of the store's file.
        path: String,
        /// The message of the underlying error.
        cause: String,
    },
    /// A replicated store has no quorum, or its member on this server does not answer. A commit that fails this way may have been
    /// written, or may be written later.
    #[error("the store is unavailable: {0}")]
    Unavailable(String),
    /// A replicated store has reached its quota. As with [`Self::Unavailable`], the commit's outcome is unknown.
    #[error("the store is full")]
    Full,
    /// The store was closed, or its writer thread has exited. It must be reopened.
    #[error("the store is closed")]
    Closed,
}
