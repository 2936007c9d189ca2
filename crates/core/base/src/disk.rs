//! File writes and flushes into which a simulation can inject a full disk and a power cut.

use crate::simulation::{self, DiskAccess};
use std::{
    fs::File,
    io::{self, Write as _},
    path::Path,
};

/// Writes all the bytes to `file`, which was opened at `path`.
pub fn write(file: &mut File, path: &Path, bytes: &[u8]) -> io::Result<()> {
    announce(DiskAccess::Write, path)?;
    file.write_all(bytes)
}

/// Flushes a file or a directory to the disk.
pub fn sync(path: &Path) -> io::Result<()> {
    announce(DiskAccess::Sync, path)?;
    File::open(path)?.sync_all()
}

/// Returns the space that root can still use on the file system that contains `path`.
#[allow(clippy::useless_conversion, reason = "the types depend on the platform")]
pub fn free_bytes(path: &Path) -> io::Result<u64> {
    let found = nix::sys::statvfs::statvfs(path)?;
    Ok(u64::from(found.blocks_free()).saturating_mul(u64::from(found.fragment_size())))
}

fn announce(access: DiskAccess, path: &Path) -> io::Result<()> {
    simulation::installed().map_or(Ok(()), |environment| environment.access_disk(access, path))
}
