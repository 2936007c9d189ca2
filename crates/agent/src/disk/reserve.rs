//! Room that is kept back for Roost: files without content, bytes and names, which go when the disk is full and come again.

use super::accounting::{DiskSpace, Size};
use nix::fcntl::{FallocateFlags, fallocate};
use std::{
    fs::{self, File},
    io,
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::Path,
};

/// So many files: what a server makes in its own affairs until somebody has cleared up.
const RESERVE_FILES: u64 = 64;
/// Part of what counts as little room that is kept, and the most: records and logs are small.
const RESERVE_DIVISOR: u64 = 8;
const MAX_RESERVE_BYTES: u64 = 32 << 20;

/// Takes the room, when there is much more than that. True: it is there.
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

/// Gives the room to whoever needs it.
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
