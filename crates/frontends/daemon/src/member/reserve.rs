//! Reserves disk space for a member. etcd exits when a write fails, and needs more than the agent's reserve to run again.

use super::files::Files;
use crate::config::Member;
use nix::{
    fcntl::{FallocateFlags, fallocate},
    sys::statvfs::statvfs,
};
use std::{
    fs::{self, File},
    io,
    path::Path,
};

/// The size of the reserve in bytes: two files of etcd's log, and as much as one more for its database.
const SIZE: u32 = 192 << 20;
/// The reserve is created only while this many times its size is free.
const PLENTY: u64 = 5;

/// Releases the reserve if the disk is nearly full, and creates it if there is plenty of space.
pub fn maintain(files: &Files, member: &Member) {
    let free = statvfs(&files.state).map(|disk| disk.blocks_available() * disk.fragment_size()).map_err(io::Error::from);
    if let Err(error) = free.and_then(|free| adjust(&files.reserve(member), SIZE, free)) {
        tracing::warn!(%error, "cannot maintain the disk space that is reserved for the store");
    }
}

fn adjust(path: &Path, size: u32, free: u64) -> io::Result<()> {
    if free >= PLENTY * u64::from(size) {
        let file = File::options().write(true).create(true).truncate(false).open(path)?;
        fallocate(&file, FallocateFlags::empty(), 0, i64::from(size))?;
    } else if free < u64::from(size) && path.exists() {
        fs::remove_file(path)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserve_is_released_on_a_full_disk_and_returns_only_with_plenty_of_space() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("reserve");
        for (free, exists) in [(0, false), (5_000, true), (1_000, true), (999, false), (2_000, false), (5_000, true)] {
            adjust(&path, 1_000, free).unwrap();
            assert_eq!(path.metadata().ok().map(|file| file.len()), exists.then_some(1_000), "{free} bytes are free");
        }
    }
}
