//! Gives a pod's volume group access to a volume. Other containers may write to the volume meanwhile, so every file is changed
//! through a descriptor and no link is followed.

use nix::{
    errno::Errno,
    fcntl::{OFlag, openat},
    sys::stat::Mode,
};
use std::{
    fs::{self, File, Permissions},
    io,
    os::{
        fd::AsRawFd as _,
        unix::fs::{MetadataExt as _, PermissionsExt as _, chown},
    },
    path::Path,
};

/// The permissions that files gain.
const FILE_BITS: u32 = 0o660;
/// The permissions that directories gain. The set-group-ID bit passes the group on to new files.
const DIRECTORY_BITS: u32 = 0o2770;
/// The number of levels of directories that are changed. Each level holds two descriptors.
const MAX_DEPTH: usize = 128;

/// Gives the files of a volume to a group, unless its top directory already has the group and the permissions. That directory is
/// changed last, so an interrupted change is repeated.
pub fn grant(volume: &Path, group: u32) -> io::Result<()> {
    let top = File::open(volume)?;
    let found = top.metadata()?;
    if found.gid() == group && found.mode() & DIRECTORY_BITS == DIRECTORY_BITS { Ok(()) } else { change(&top, group, 0) }
}

fn change(file: &File, group: u32, depth: usize) -> io::Result<()> {
    let (found, path) = (file.metadata()?, format!("/proc/self/fd/{}", file.as_raw_fd()));
    if !found.is_dir() && !found.is_file() {
        return Ok(());
    }
    if found.is_dir() && depth < MAX_DEPTH {
        for entry in fs::read_dir(&path)? {
            let name = entry?.file_name();
            match openat(file, name.as_os_str(), OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC, Mode::empty()) {
                Err(Errno::ENOENT) => {}
                child => change(&File::from(child?), group, depth + 1)?,
            }
        }
    }
    chown(&path, None, Some(group))?;
    let added = if found.is_dir() { DIRECTORY_BITS } else { FILE_BITS };
    fs::set_permissions(&path, Permissions::from_mode((found.mode() & 0o1777) | added))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_group_gains_access_to_the_volume_and_to_nothing_behind_a_link() {
        let root = tempfile::tempdir().unwrap();
        let [volume, inside, outside] = ["volume", "volume/file", "outside"].map(|name| root.path().join(name));
        fs::create_dir(&volume).unwrap();
        for file in [&inside, &outside] {
            File::create(file).unwrap().set_permissions(Permissions::from_mode(0o600)).unwrap();
        }
        std::os::unix::fs::symlink(&outside, volume.join("link")).unwrap();
        grant(&volume, volume.metadata().unwrap().gid()).unwrap();
        assert_eq!([volume, inside, outside].map(|path| path.metadata().unwrap().mode() & 0o2770), [0o2770, 0o660, 0o600]);
    }
}
