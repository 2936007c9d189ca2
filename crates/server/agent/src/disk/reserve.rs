//! Reserves disk space and inodes for Roost with preallocated files. They are deleted when the disk is full and recreated later.

use super::accounting::{DiskSpace, Size};
use nix::fcntl::{FallocateFlags, fallocate};
use std::{
    fs::{self, File},
    io,
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::Path,
};

/// The number of files in the disk reserve. Deleting them frees enough inodes for the files that Roost creates until the user
/// frees space.
const RESERVE_FILES: u64 = 64;
/// The size of the disk reserve is the low-space threshold divided by this number, up to `MAX_RESERVE_BYTES`. Little is needed,
/// because Roost's state files and logs are small.
const RESERVE_DIVISOR: u64 = 8;
const MAX_RESERVE_BYTES: u64 = 32 << 20;

/// Creates the reserve if free space is at least twice the low-space threshold. Returns whether the reserve exists.
pub fn ensure(directory: &Path, space: &DiskSpace) -> io::Result<bool> {
    if directory.exists() {
        return Ok(true);
    }
    let low = space.low_threshold();
    if !(Size { bytes: low.bytes * 2, files: low.files * 2 }).saturating_sub(space.free).eq(&Size::default()) {
        return Ok(false);
    }
    fs::DirBuilder::new().mode(0o700).create(directory)?;
    let each = i64::try_from((low.bytes / RESERVE_DIVISOR).min(MAX_RESERVE_BYTES) / RESERVE_FILES).map_err(io::Error::other)?;
    let made = (0..RESERVE_FILES).try_for_each(|number| {
        let file =
            File::options().write(true).create(true).truncate(false).mode(0o600).open(directory.join(number.to_string()))?;
        fallocate(&file, FallocateFlags::empty(), 0, each).map_err(io::Error::from)
    });
    if made.is_err() {
        release(directory)?;
    }
    made.map(|()| true)
}

/// Deletes the reserve, which frees its space.
pub fn release(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::usage;

    #[test]
    fn space_is_reserved_when_plentiful_and_can_be_released() {
        let top = tempfile::tempdir().unwrap();
        let directory = top.path().join("kept");
        let total = Size { bytes: 500 << 20, files: 10_000 };
        let much = DiskSpace { free: total, total };
        assert!(!ensure(&directory, &DiskSpace { free: much.low_threshold(), total }).unwrap() && !directory.exists());
        assert!(ensure(&directory, &much).unwrap() && ensure(&directory, &much).unwrap());
        let size = usage::tree_size(&directory);
        assert!(size.files > RESERVE_FILES && size.bytes >= much.low_threshold().bytes / RESERVE_DIVISOR, "{size:?}");
        release(&directory).unwrap();
        release(&directory).unwrap();
        assert!(!directory.exists());
    }
}
