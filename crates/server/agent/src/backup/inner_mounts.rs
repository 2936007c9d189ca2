//! Finds the file systems that are mounted inside a share's directory. The share does not export them, so no backup sees them.

use super::{failed, on_path};
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};
use wire::server::{ApiError, Body, Json};

/// Handles `POST /v1/backups:mounts`: lists the mount points below a directory, relative to it.
pub async fn list(Body(directory): Body<PathBuf>) -> Result<Json<Vec<String>>, ApiError> {
    let found = on_path(&directory, |directory| {
        let table = fs::read("/proc/self/mounts")?;
        Ok(mounts_below(&String::from_utf8_lossy(&table), &directory.canonicalize().unwrap_or(directory)))
    });
    Ok(Json(found.await.map_err(failed)?))
}

fn mounts_below(table: &str, directory: &Path) -> Vec<String> {
    let mut found = BTreeSet::new();
    for point in table.lines().filter_map(|line| line.split(' ').nth(1)) {
        // The kernel writes these characters in octal. The backslash is decoded last, so that it starts no other escape.
        let point = point.replace("\\040", " ").replace("\\011", "\t").replace("\\012", "\n").replace("\\134", "\\");
        found.extend(Path::new(&point).strip_prefix(directory).ok().map(|inner| inner.display().to_string()));
    }
    found.into_iter().filter(|inner| !inner.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_itself_and_its_neighbours_are_no_inner_mounts() {
        let points = ["/", "/srv/media", "/srv/media2", "/srv/media/old\\040films", "/srv/media/a/b", "/srv/media/a/b"];
        let table = points.map(|point| format!("/dev/sda {point} ext4 rw 0 0")).join("\n");
        assert_eq!(mounts_below(&table, Path::new("/srv/media")), ["a/b", "old films"]);
    }
}
