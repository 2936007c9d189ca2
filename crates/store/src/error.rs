//! What can go wrong with a store, in sentences.

use crate::KeyState;

/// Shorthand.
pub type Result<T, E = StoreError> = std::result::Result<T, E>;

/// An error of a store. Only [`StoreError::Refused`] is worth another try, after reading and thinking again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// A guard did not hold: the world has moved since it was read. Nothing was written.
    #[error("commit refused: key `{key}` is {found}, expected {expected}")]
    Refused {
        /// The key of the first guard that did not hold.
        key: String,
        /// What the guard wanted.
        expected: KeyState,
        /// What is there.
        found: KeyState,
    },
    /// The commit is over a limit. Nothing was written.
    #[error("commit refused: {what} of {found} is over the limit of {limit}")]
    TooLarge {
        /// What is too large: `value in bytes`, `number of writes`…
        what: &'static str,
        /// How large it is.
        found: usize,
        /// How large it may be.
        limit: usize,
    },
    /// A key is the empty text. Nothing was written.
    #[error("commit refused: a key is empty; a key has 1 to {} bytes", crate::MAX_KEY)]
    EmptyKey,
    /// The file was written by a newer version.
    #[error(
        "store {path}: has format {found}, but this version reads formats up to {known}; run the version that wrote it or a newer one"
    )]
    Format {
        /// The file.
        path: String,
        /// Its format.
        found: u64,
        /// The newest format known here.
        known: u64,
    },
    /// The disk, or the file on it. A commit that fails so may or may not have been written, and further calls fail until the
    /// store is opened again.
    #[error("store {path}: {cause}")]
    Io {
        /// The file.
        path: String,
        /// What it said.
        cause: String,
    },
    /// The store was closed, or its writer died; it must be opened again.
    #[error("the store is closed")]
    Closed,
}
