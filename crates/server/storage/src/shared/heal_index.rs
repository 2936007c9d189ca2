//! Reads a GlusterFS brick's record of the files that the other bricks of its replica set lack.

use super::context::entries;
use std::{
    collections::BTreeSet,
    ffi::OsString,
    fs, io,
    path::{Path, PathBuf},
};

/// The directory in which a brick records the files that other bricks lack.
pub const INDICES: &str = ".glusterfs/indices";
/// How often the record is listed. Healing a directory adds its files to the record before it removes the directory, and a single
/// listing can miss both.
const MAX_LISTINGS: usize = 3;
/// The most directories above a file. A longer path would exceed `PATH_MAX`.
const MAX_DEPTH: usize = 2_048;

/// Returns the ids of the files and directories that wait for healing.
pub fn pending(brick: &Path) -> impl Iterator<Item = String> + use<> {
    entries(&brick.join(INDICES).join("xattrop")).filter(|entry| !entry.starts_with("xattrop"))
}

/// Returns the positions in `names` of the bricks that lack any change which this brick has. It reads each file that waits for
/// healing, so it runs in the worker.
pub fn outdated(brick: &Path, names: &[String]) -> io::Result<BTreeSet<usize>> {
    let (mut found, mut seen) = (BTreeSet::new(), BTreeSet::new());
    for _ in 0..MAX_LISTINGS {
        let known = seen.len();
        for id in pending(brick).filter(|id| seen.insert(id.clone())) {
            match locate(brick, &id).and_then(|path| lacking_bricks(&path, names)) {
                // The file has been deleted since.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                lacking => found.extend(lacking?),
            }
        }
        if seen.len() == known {
            break;
        }
    }
    Ok(found)
}

/// Returns the path of the handle of the file or directory with this id.
pub fn handle(brick: &Path, id: &str) -> io::Result<PathBuf> {
    let (first, second) = id.get(..2).zip(id.get(2..4)).ok_or(io::ErrorKind::NotFound)?;
    Ok(brick.join(".glusterfs").join(first).join(second).join(id))
}

/// Returns a path of the file or directory with this id.
///
/// The handle of a file is a hard link. That of a directory is a symbolic link to `../../xx/yy/<parent's id>/<name>`, and that of
/// the root one to `../../..`. They are resolved here, because the kernel follows at most 40 links.
fn locate(brick: &Path, id: &str) -> io::Result<PathBuf> {
    let (mut link, mut names) = (handle(brick, id)?, Vec::<OsString>::new());
    if xattr::get(&link, "trusted.gfid")?.is_some() || !link.is_symlink() {
        return Ok(link);
    }
    for _ in 0..MAX_DEPTH {
        let target = fs::read_link(&link)?;
        let Some((name, parent)) = target.file_name().zip(target.parent().and_then(Path::file_name)) else {
            return Ok(brick.join(PathBuf::from_iter(names.iter().rev())));
        };
        names.push(name.to_owned());
        link = handle(brick, &parent.to_string_lossy())?;
    }
    Err(io::Error::other(format!("the directory with the id {id} is not below the brick's root")))
}

/// Reads the attributes in which a file counts the changes that each other brick has missed.
fn lacking_bricks(path: &Path, names: &[String]) -> io::Result<Vec<usize>> {
    let mut lacking = Vec::new();
    for (position, name) in names.iter().enumerate() {
        let counters = xattr::get(path, format!("trusted.afr.{name}"))?.unwrap_or_default();
        lacking.extend(counters.iter().any(|byte| *byte != 0).then_some(position));
    }
    Ok(lacking)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::symlink;

    #[test]
    fn files_and_directories_name_the_bricks_that_lack_them_as_root() {
        let top = tempfile::tempdir().unwrap();
        let (brick, names) = (top.path(), ["a", "b", "c"].map(str::to_owned));
        let (index, handles) = (brick.join(INDICES).join("xattrop"), brick.join(".glusterfs/00/11"));
        [&index, &handles, &brick.join("directory")].into_iter().for_each(|path| fs::create_dir_all(path).unwrap());
        ["xattrop-1", "0011-file", "0011-directory", "0011-gone"]
            .into_iter()
            .for_each(|id| fs::write(index.join(id), "").unwrap());
        fs::write(handles.join("0011-file"), "").unwrap();
        symlink("../../..", handles.join("0011-root")).unwrap();
        symlink("../../00/11/0011-root/directory", handles.join("0011-directory")).unwrap();
        xattr::set(handles.join("0011-file"), "trusted.gfid", &[1]).unwrap();
        xattr::set(handles.join("0011-file"), "trusted.afr.a", &[0; 12]).unwrap();
        assert_eq!((pending(brick).count(), outdated(brick, &names).unwrap()), (3, BTreeSet::new()));
        xattr::set(handles.join("0011-file"), "trusted.afr.b", &[0, 0, 0, 1]).unwrap();
        xattr::set(brick.join("directory"), "trusted.afr.c", &[0, 0, 0, 1]).unwrap();
        assert_eq!(outdated(brick, &names).unwrap(), BTreeSet::from([1, 2]));
    }
}
