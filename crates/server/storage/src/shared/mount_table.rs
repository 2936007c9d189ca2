//! Reads the kernel's mount table, which does not access any mounted file system.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// Returns every mount point with its file system type, oldest first. Escapes are not decoded, because the paths that matter here
/// contain none.
pub fn all() -> io::Result<Vec<(PathBuf, String)>> {
    let entry = |line: &str| {
        let mut fields = line.split(' ').skip(1);
        Some((fields.next()?.into(), fields.next()?.to_owned()))
    };
    Ok(String::from_utf8_lossy(&fs::read("/proc/self/mounts")?).lines().filter_map(entry).collect())
}

pub fn is_mounted(path: &Path) -> io::Result<bool> {
    Ok(all()?.iter().any(|(point, _)| point == path))
}
