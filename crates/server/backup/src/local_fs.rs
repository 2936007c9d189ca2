//! Operations on local directories, used to restore both whole volumes and single files.

use std::{fs, io, os::unix::fs::DirBuilderExt as _, path::Path};
use treesync::LocalCopy;

/// Creates a directory and its missing parents, for root only.
pub fn create_private_dir(directory: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)
}

/// Makes the tree `to` identical to `from`, and syncs it to disk.
pub fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let mut copy = LocalCopy::new(from, to)?;
    copy.round().and_then(|()| copy.flush())
}
