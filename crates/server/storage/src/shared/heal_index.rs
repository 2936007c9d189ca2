//! Reads a GlusterFS brick's record of the files that the other bricks of its replica set lack.

use super::context::entries;
use std::{collections::BTreeSet, io, path::Path};

/// The directory in which a brick records the files that other bricks lack.
pub const INDICES: &str = ".glusterfs/indices";

/// Returns the ids of the files and directories that wait for healing.
pub fn pending(brick: &Path) -> impl Iterator<Item = String> + use<> {
    entries(&brick.join(INDICES).join("xattrop")).filter(|entry| !entry.starts_with("xattrop"))
}

/// Returns the positions in `names` of the bricks that lack any change which this brick has. It reads each file that waits for
/// healing, so it runs in the worker.
pub fn outdated(brick: &Path, names: &[String]) -> io::Result<BTreeSet<usize>> {
    let mut found = BTreeSet::new();
    for id in pending(brick) {
        match lacking_bricks(brick, &id, names) {
            // The file has been deleted since.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            lacking => found.extend(lacking?),
        }
    }
    Ok(found)
}

/// Reads the attributes in which a file counts the changes that each other brick has missed.
fn lacking_bricks(brick: &Path, id: &str, names: &[String]) -> io::Result<Vec<usize>> {
    let Some((first, second)) = id.get(..2).zip(id.get(2..4)) else { return Ok(Vec::new()) };
    let mut handle = brick.join(".glusterfs").join(first).join(second).join(id);
    // The handle of a file is a hard link. That of a directory is a symbolic link, which has no attributes of its own.
    if xattr::get(&handle, "trusted.gfid")?.is_none() {
        handle.push(".");
    }
    let mut lacking = Vec::new();
    for (position, name) in names.iter().enumerate() {
        let counters = xattr::get(&handle, format!("trusted.afr.{name}"))?.unwrap_or_default();
        lacking.extend(counters.iter().any(|byte| *byte != 0).then_some(position));
    }
    Ok(lacking)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn files_and_directories_name_the_bricks_that_lack_them_as_root() {
        let top = tempfile::tempdir().unwrap();
        let (brick, names) = (top.path(), ["a", "b", "c"].map(str::to_owned));
        let (index, handles) = (brick.join(INDICES).join("xattrop"), brick.join(".glusterfs/00/11"));
        [&index, &handles, &brick.join("directory")].into_iter().for_each(|path| fs::create_dir_all(path).unwrap());
        ["xattrop-1", "0011-file", "0011-directory", "0011-gone"].into_iter().for_each(|id| fs::write(index.join(id), "").unwrap());
        fs::write(handles.join("0011-file"), "").unwrap();
        std::os::unix::fs::symlink("../../../directory", handles.join("0011-directory")).unwrap();
        xattr::set(handles.join("0011-file"), "trusted.gfid", &[1]).unwrap();
        xattr::set(handles.join("0011-file"), "trusted.afr.a", &[0; 12]).unwrap();
        assert_eq!((pending(brick).count(), outdated(brick, &names).unwrap()), (3, BTreeSet::new()));
        xattr::set(handles.join("0011-file"), "trusted.afr.b", &[0, 0, 0, 1]).unwrap();
        xattr::set(brick.join("directory"), "trusted.afr.c", &[0, 0, 0, 1]).unwrap();
        assert_eq!(outdated(brick, &names).unwrap(), BTreeSet::from([1, 2]));
    }
}
