//! Measures the disk usage of files, and the free space of a file system.

use super::accounting::{DiskSpace, Size};
use std::{
    collections::BTreeSet,
    fs, io,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

/// The unit of `st_blocks` in bytes (see stat(2)).
const BLOCK_SIZE: u64 = 512;

/// Returns the disk usage of a path and everything below it. Unreadable entries count as zero, because they may have just been
/// deleted.
pub fn tree_size(path: &Path) -> Size {
    let (mut size, mut linked) = (Size::default(), BTreeSet::new());
    let mut next = vec![PathBuf::from(path)];
    while let Some(path) = next.pop() {
        let Ok(found) = fs::symlink_metadata(&path) else { continue };
        // Count a file with several hard links only once.
        if found.nlink() > 1 && !found.is_dir() && !linked.insert((found.dev(), found.ino())) {
            continue;
        }
        size = size.saturating_add(Size { bytes: found.blocks() * BLOCK_SIZE, files: 1 });
        if found.is_dir() {
            next.extend(fs::read_dir(&path).into_iter().flatten().flatten().map(|entry| entry.path()));
        }
    }
    size
}

/// Returns the free and total space of the file system that contains `path`.
pub fn disk_space(path: &Path) -> io::Result<DiskSpace> {
    let found = nix::sys::statvfs::statvfs(path)?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.fragment_size());
    // Count the space that the file system reserves for root as free, because root in a container can use it. Some file systems
    // report no inode count.
    let (free, all) = if found.files() == 0 { (u64::MAX, u64::MAX) } else { (found.files_free(), found.files()) };
    Ok(DiskSpace {
        free: Size { bytes: bytes(found.blocks_free()), files: free },
        total: Size { bytes: bytes(found.blocks()), files: all },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holes_and_hard_links_use_no_space() {
        let top = tempfile::tempdir().unwrap();
        fs::create_dir(top.path().join("below")).unwrap();
        fs::write(top.path().join("below/full"), vec![1; 300 << 10]).unwrap();
        fs::hard_link(top.path().join("below/full"), top.path().join("again")).unwrap();
        fs::File::create(top.path().join("hole")).unwrap().set_len(1 << 30).unwrap();
        let size = tree_size(top.path());
        assert_eq!(size.files, 4);
        assert!((300 << 10..900 << 10).contains(&size.bytes), "{size:?}");
        assert_eq!(tree_size(&top.path().join("none")), Size::default());
        assert!(disk_space(top.path()).unwrap().total.bytes > 0);
    }
}
