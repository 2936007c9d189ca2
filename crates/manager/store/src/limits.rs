//! The limits on the size of a commit.

/// The maximum length of a key, in bytes.
pub const MAX_KEY: usize = 512;
/// The maximum size of a value, in bytes (8 MiB).
pub const MAX_VALUE: usize = 8 << 20;
/// The maximum number of writes in a commit.
pub const MAX_WRITES: usize = 10_000;
/// The maximum number of guards in a commit. It allows one for each write.
pub const MAX_GUARDS: usize = MAX_WRITES;
/// The maximum total size of a commit's keys and values, in bytes (64 MiB). It keeps the queued commits small enough to fit in
/// memory.
pub const MAX_COMMIT_BYTES: usize = 64 << 20;
