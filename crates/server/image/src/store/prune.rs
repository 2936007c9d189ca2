//! Removes unreferenced blobs and layers in two phases: each is renamed into a trash directory, which is then deleted.

use crate::{
    error::{Result, io_error},
    store::layout::{Layout, Staging, now},
};
use std::{collections::BTreeSet, fs, os::unix::fs::MetadataExt as _, path::Path, time::Duration};

/// How long a pushed blob is retained while no manifest references it, and how long an idle upload is retained.
pub const UPLOAD_TTL: Duration = Duration::from_secs(3600);

/// Returns the time since a file was last modified, or `None` if it does not exist.
pub fn age(path: &Path) -> Option<Duration> {
    let written = fs::metadata(path).and_then(|meta| meta.modified()).ok()?;
    Some(now().duration_since(written).unwrap_or_default())
}

/// Whether a blob was pushed recently, so that its manifest may still follow. Deletes the blob's file in `arrived/` if it has
/// expired.
fn is_awaiting_manifest(layout: &Layout, hex: &str) -> bool {
    let note = layout.arrival_file(hex);
    match age(&note) {
        Some(age) if age <= UPLOAD_TTL => true,
        Some(_) => {
            let _ = fs::remove_file(&note);
            false
        }
        None => false,
    }
}

/// Moves unneeded blobs and layers to a trash directory. `needed` contains hexadecimal digests. The caller must hold the store's
/// state lock.
pub fn sweep(layout: &Layout, needed: &BTreeSet<String>) -> Result<Staging> {
    let trash = layout.trash()?;
    for part in ["blobs/sha256", "layers"] {
        let dir = layout.dir.join(part);
        for entry in fs::read_dir(&dir).map_err(io_error("list", &dir))? {
            let entry = entry.map_err(io_error("list", &dir))?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if !needed.contains(&name) && !is_awaiting_manifest(layout, &name) {
                fs::rename(entry.path(), trash.path()).map_err(io_error("remove", &entry.path()))?;
            }
        }
    }
    Ok(trash)
}

/// Deletes the trash directory and returns the number of bytes freed.
pub fn discard(layout: &Layout, trash: Staging) -> Result<u64> {
    let freed = usage(&trash.dir).map_err(io_error("measure", &layout.dir))?;
    drop(trash);
    Ok(freed)
}

/// Returns the disk usage of a directory tree, in bytes. The size of a hard-linked file is divided among its links.
fn usage(path: &Path) -> std::io::Result<u64> {
    // The size in bytes of the blocks that `st_blocks` counts (stat(2)).
    const UNIT: u64 = 512;
    let mut sum = 0;
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        let meta = entry.metadata()?;
        sum += if meta.is_dir() { usage(&entry.path())? } else { meta.blocks() * UNIT / meta.nlink().max(1) };
    }
    Ok(sum)
}
