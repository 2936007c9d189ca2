//! When an unchanged change time proves that an entry is unchanged. All other entries are read again in the next round.

use crate::inventory::Stamp;
use nix::sys::statfs::{BTRFS_SUPER_MAGIC, EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, fstatfs};
use std::{
    fs::{File, Metadata},
    os::{fd::AsRawFd as _, unix::fs::MetadataExt as _},
};

/// Seconds after a change in which another change may get the same time, or the write may still be under way.
const RECENT_SECONDS: i64 = 2;

/// The stamp of an entry that is about to be read, unless it changed too recently.
pub fn reliable_stamp(stat: &Metadata, as_of: Option<u64>) -> Option<Stamp> {
    ((as_of.unwrap_or_else(base::env::now_millis) / 1000).cast_signed().saturating_sub(stat.ctime()) >= RECENT_SECONDS)
        .then(|| Stamp::from_metadata(stat))
}

/// Makes sure that the next write to a file updates its change time. Returns false if it cannot.
///
/// A write through `mmap` does that only when the page was clean, so dirty pages are written out. tmpfs never does it.
pub fn track_writes(file: &File) -> bool {
    let known = [EXT4_SUPER_MAGIC, XFS_SUPER_MAGIC, BTRFS_SUPER_MAGIC];
    let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    // SAFETY: the descriptor is open, and the call takes no pointers.
    let flush = || unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, flags) } == 0;
    fstatfs(file).is_ok_and(|system| known.contains(&system.filesystem_type())) && flush()
}
