//! Mounts a subpath of a volume. Containers can write to the volume, so the subpath is resolved inside it and mounted by
//! descriptor. A symlink therefore cannot lead out of the volume, even if a container swaps it during the mount.

use crate::{Error, Result, paths::create_private_dir, record::write_file, sys};
use driver::runtime::MountRun;
use nix::{
    fcntl::{AtFlags, OFlag},
    sys::stat::{Mode, fstat, mkdirat, umask},
    unistd::fchownat,
};
use std::{
    os::fd::{AsFd as _, AsRawFd as _, OwnedFd},
    path::{Path, PathBuf},
};

/// For each mount with a subpath, bind-mounts that part of the volume below `directory` and uses it as the mount's source. The
/// caller must have a private mount namespace.
pub fn pin(mounts: &mut [MountRun], directory: &Path) -> Result<()> {
    for (number, mount) in mounts.iter_mut().enumerate() {
        let Some(subpath) = mount.subpath.take() else { continue };
        let found = open(&sys::open_directory(&mount.source)?, &subpath).map_err(|errno| {
            Error::text(format!("cannot open {} inside the volume for {}: {}", subpath.display(), mount.target, errno.desc()))
        })?;
        let source = PathBuf::from(format!("/proc/self/fd/{}", found.as_raw_fd()));
        mount.source = directory.join(number.to_string());
        create_private_dir(directory)?;
        if source.is_dir() {
            create_private_dir(&mount.source)?
        } else {
            write_file(&mount.source, b"")?
        }
        sys::attach_mount(sys::clone_mount(&source, false)?.as_fd(), &mount.source)?;
    }
    Ok(())
}

/// Opens a path inside the volume. A missing directory is created with the owner and mode of its parent.
fn open(volume: &OwnedFd, path: &Path) -> nix::Result<OwnedFd> {
    if let (Some(above), Some(name)) = (path.parent(), path.file_name()) {
        let parent = open(volume, above)?;
        let stat = fstat(&parent)?;
        // The process that creates a container has one thread, so nothing else sees the changed mask.
        let mask = umask(Mode::empty());
        let created = mkdirat(&parent, name, Mode::from_bits_truncate(stat.st_mode));
        umask(mask);
        if created.is_ok() {
            fchownat(&parent, name, Some(stat.st_uid.into()), Some(stat.st_gid.into()), AtFlags::AT_SYMLINK_NOFOLLOW)?;
        }
    }
    base::rooted_dir::open_in(volume, path, OFlag::O_PATH)
}
