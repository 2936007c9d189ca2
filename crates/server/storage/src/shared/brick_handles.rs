//! Restores the handles that a GlusterFS brick could not create on a full disk.
//!
//! A handle is a second link of a file, named after its id. The self-heal finds files only through it, so a file without one would
//! wait for healing for ever.

use super::heal_index::handle;
use std::{
    fs::{self, DirBuilder},
    io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _},
    path::Path,
};

/// Gives each file that has an id its handle. It leaves out the files that have changed since the Unix time `before`, because the
/// brick may be creating or deleting those.
pub fn restore(brick: &Path, before: i64) -> io::Result<()> {
    let (mut directories, own) = (vec![brick.to_owned()], brick.join(".glusterfs"));
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten().filter(|entry| entry.path() != own) {
            match entry.metadata() {
                Ok(stat) if stat.is_dir() => directories.push(entry.path()),
                Ok(stat) if stat.nlink() == 1 && stat.ctime() < before => link(brick, &entry.path())?,
                _ => {}
            }
        }
    }
    Ok(())
}

fn link(brick: &Path, file: &Path) -> io::Result<()> {
    let Some(id) = xattr::get(file, "trusted.gfid").ok().flatten().and_then(|id| <[u8; 16]>::try_from(id).ok()) else {
        return Ok(());
    };
    let digits = format!("{:032x}", u128::from_be_bytes(id));
    let handle = handle(brick, &[0..8, 8..12, 12..16, 16..20, 20..32].map(|group| &digits[group]).join("-"))?;
    handle.parent().map(|parent| DirBuilder::new().recursive(true).mode(0o700).create(parent)).transpose()?;
    match fs::hard_link(file, handle) {
        Err(error) if matches!(error.kind(), io::ErrorKind::AlreadyExists | io::ErrorKind::NotFound) => Ok(()),
        linked => linked,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_settled_file_with_an_id_gets_a_handle_as_root() {
        let top = tempfile::tempdir().unwrap();
        let (brick, file, without_id) = (top.path(), top.path().join("a/file"), top.path().join("other"));
        fs::create_dir(brick.join("a")).unwrap();
        [&file, &without_id].into_iter().for_each(|path| fs::write(path, "").unwrap());
        xattr::set(&file, "trusted.gfid", &0xddb1_c972_8344_471f_ad7d_5dfa_ac13_7b76_u128.to_be_bytes()).unwrap();
        let handle = brick.join(".glusterfs/dd/b1/ddb1c972-8344-471f-ad7d-5dfaac137b76");
        restore(brick, 0).unwrap();
        assert!(!handle.exists());
        restore(brick, i64::MAX).unwrap();
        assert_eq!(handle.metadata().unwrap().ino(), file.metadata().unwrap().ino());
        assert_eq!(without_id.metadata().unwrap().nlink(), 1);
    }
}
