//! Maps the owners of files on volumes whose file system has no ID-mapped mounts, such as NFS, GlusterFS and MooseFS.
//!
//! bindfs shows the files with the ids of the container's user namespace, and stores the ids that the container sees. The result is
//! that of an ID-mapped mount, so all kinds of containers can share the files.
//!
//! bindfs runs as root and opens files by path. Another client of the volume could replace a directory with a symlink at any time,
//! so the root directory of bindfs holds nothing but the volume.

use super::{find_tool, fuse_server};
use crate::{
    Error, Result,
    paths::create_private_dir,
    record::write_file,
    rootfs,
    security::idmap,
    sys::{self, MountChange},
};
use driver::runtime::MountRun;
use nix::{
    mount::{MntFlags, MsFlags, umount2},
    sched::{CloneFlags, setns},
    sys::statfs::{FUSE_SUPER_MAGIC, NFS_SUPER_MAGIC, statfs},
    unistd::{chdir, pivot_root},
};
use std::{
    fs::File,
    os::fd::{AsFd as _, BorrowedFd, OwnedFd},
    path::{Path, PathBuf},
    process::Command,
};

/// The name of the volume in the root directory of bindfs.
const VOLUME: &str = "volume";

/// Replaces the source of an NFS or FUSE mount by a bindfs mount below `directory`, unless the kernel can map it with `userns`. The
/// caller must have one thread and a private mount namespace, and must exit after an error.
pub fn map_if_needed(mount: &mut MountRun, userns: BorrowedFd<'_>, directory: &Path) -> Result<()> {
    let kind = statfs(&mount.source).map_err(|e| Error::io("examine", &mount.source, e))?.filesystem_type();
    // A local volume that the kernel cannot map already holds files with the server's ids, which must keep their owners.
    if kind != NFS_SUPER_MAGIC && kind != FUSE_SUPER_MAGIC {
        return Ok(());
    }
    let source = sys::clone_mount(&mount.source, false)?;
    if sys::change_mount(source.as_fd(), &MountChange { set: 0, userns: Some(userns) }).is_ok() {
        return Ok(());
    }
    let missing = || {
        Error::text(format!(
            "the volume at {} needs bindfs, which is not installed: install Debian's package bindfs",
            mount.target
        ))
    };
    let mut command = Command::new(find_tool("bindfs").ok_or_else(missing)?);
    sys::change_mount(source.as_fd(), &MountChange { set: libc::MOUNT_ATTR_NODEV, userns: None })?;
    let is_dir = mount.source.is_dir();
    let own = Path::new("/proc/self/ns/mnt");
    let back = File::open(own).map_err(|e| Error::io("open", own, e))?;
    rootfs::unshare_mounts()?;
    let root = create_root(&source, is_dir, directory)?;
    let mapped = serve(&mut command, &root, &directory.join("fuse"))?;
    confine_to(&root)?;
    setns(&back, CloneFlags::CLONE_NEWNS).map_err(|e| Error::call("return to the container's mounts", e))?;
    mount.source = directory.join(VOLUME);
    attach(&mapped, is_dir, &mount.source)
}

/// Mounts a read-only tmpfs below `directory` that holds only the volume, and returns its path. Nothing can add libraries to it
/// that bindfs might load.
fn create_root(source: &OwnedFd, is_dir: bool, directory: &Path) -> Result<PathBuf> {
    let root = directory.join("root");
    rootfs::mount_scratch(&root)?;
    attach(source, is_dir, &root.join(VOLUME))?;
    let flags = MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY | MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    nix::mount::mount(None::<&str>, &root, None::<&str>, flags, None::<&str>).map_err(|e| Error::io("protect", &root, e))?;
    Ok(root)
}

/// Starts bindfs for `root` on the mount point `at`, and returns a detached mount of the mapped volume.
fn serve(command: &mut Command, root: &Path, at: &Path) -> Result<OwnedFd> {
    create_private_dir(at)?;
    command.args(["uid", "gid"].map(|kind| format!("--{kind}-offset={}", idmap::FIRST_HOST_ID)));
    // Attributes are not cached, because other servers change the files too.
    command.args(["-f", "-o", "attr_timeout=0"]).arg(root).arg(at);
    fuse_server::start(command, &at.join(VOLUME))?;
    sys::clone_mount(&at.join(VOLUME), false)
}

/// Makes `root` the root directory of all processes in our mount namespace, and drops all other mounts (pivot_root(2), "Notes").
fn confine_to(root: &Path) -> Result<()> {
    let confined = chdir(root).and_then(|()| pivot_root(".", ".")).and_then(|()| umount2(".", MntFlags::MNT_DETACH));
    confined.map_err(|e| Error::io("confine bindfs to", root, e))
}

/// Creates a mount point for a directory or a file, and attaches a detached mount there.
fn attach(mount: &OwnedFd, is_dir: bool, at: &Path) -> Result<()> {
    if is_dir {
        create_private_dir(at)?
    } else {
        write_file(at, b"")?
    }
    sys::attach_mount(mount.as_fd(), at)
}
