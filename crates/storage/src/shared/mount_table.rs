//! The kernel's table of mounts. Reading it touches none of them.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// Every mount point with the type of its file system, oldest first. The paths that matter here contain nothing that is escaped.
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
