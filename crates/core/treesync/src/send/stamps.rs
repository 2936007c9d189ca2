//! Decides when an unchanged ctime proves that an entry is unchanged. Entries without such proof are read again in the next pass
//! over the tree.

use crate::inventory::Stamp;
use nix::sys::statfs::{BTRFS_SUPER_MAGIC, EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, fstatfs};
use std::{
    fs::{File, Metadata},
    os::{fd::AsRawFd as _, unix::fs::MetadataExt as _},
};

/// How many seconds old a ctime must be to be reliable. Before that, another change could get the same ctime, or the write could
/// still be in progress.
const RECENT_SECONDS: i64 = 2;

/// Returns the fingerprint ([`Stamp`]) of an entry that is about to be read, or `None` if the entry changed too recently for its
/// ctime to be reliable.
pub fn reliable_stamp(stat: &Metadata, as_of: Option<u64>) -> Option<Stamp> {
    ((as_of.unwrap_or_else(base::env::now_millis) / 1000).cast_signed().saturating_sub(stat.ctime()) >= RECENT_SECONDS)
        .then(|| Stamp::from_metadata(stat))
}

/// Ensures that the next write to a file updates its ctime. Returns `false` if that cannot be guaranteed.
///
/// A write through `mmap` updates the ctime only if the page was clean, so this function writes out dirty pages. On tmpfs such a
/// write never updates it.
pub fn track_writes(file: &File) -> bool {
    let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    // SAFETY: the descriptor is open, and the call takes no pointers.
    let flush = || unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, flags) } == 0;
    has_reliable_times(file) && flush()
}

/// Whether an entry is on a file system that is known to update the ctime with each change, and never to report a stale one.
pub fn has_reliable_times(entry: &File) -> bool {
    fstatfs(entry).is_ok_and(|system| [EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, BTRFS_SUPER_MAGIC].contains(&system.filesystem_type()))
}
