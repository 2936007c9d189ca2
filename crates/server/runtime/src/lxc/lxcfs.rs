//! Runs lxcfs for one system container, so that `/proc/meminfo`, `/proc/cpuinfo` and similar files show the container's limits.
//!
//! The server's own lxcfs service is not used, because restarting it would break those files in all running containers.

use super::{find_tool, fstab, fuse_server};
use crate::{
    Result, rootfs,
    sys::{self, procfs},
};
use nix::{
    mount::{MntFlags, umount2},
    unistd::{ForkResult, fork},
};
use std::{
    os::fd::{AsFd as _, OwnedFd},
    path::Path,
    process::Command,
};

/// The directory that the package provides for the mount. Root in a container's user namespace can reach it.
const MOUNT_POINT: &str = "/var/lib/lxcfs";
/// The files that lxcfs replaces, relative to both its mount and the container's root.
const FILES: [&str; 7] =
    ["proc/cpuinfo", "proc/diskstats", "proc/meminfo", "proc/stat", "proc/swaps", "proc/uptime", "sys/devices/system/cpu/online"];

/// Starts lxcfs with its pid file in `directory`, and returns the LXC mount entries of its files. There are none on a server without
/// lxcfs or FUSE, where the container runs within its limits and sees the server's values.
///
/// The caller must have a private mount namespace, and gets a new one, so that lxcfs does not keep the container's later mounts alive.
pub fn start(directory: &Path) -> Result<Vec<String>> {
    let Some(program) = find_tool("lxcfs") else { return Ok(Vec::new()) };
    let _ = umount2(MOUNT_POINT, MntFlags::MNT_DETACH);
    let mut command = Command::new(program);
    command.args(["-f", "-p"]).arg(directory.join("lxcfs.pid")).arg(MOUNT_POINT);
    if fuse_server::start(&mut command, &Path::new(MOUNT_POINT).join(FILES[0])).is_err() {
        return Ok(Vec::new());
    }
    rootfs::unshare_mounts()?;
    // A kernel may lack a file, such as `/proc/swaps`.
    let files = FILES.into_iter().filter(|file| Path::new("/").join(file).exists());
    Ok(files.map(|file| fstab::line(&format!("{MOUNT_POINT}/{file}"), file, "none", "bind,optional")).collect())
}

/// Returns a descriptor that becomes readable when the lxcfs of the `lxc-start` process `monitor` has exited.
pub fn watch(monitor: i32) -> Option<OwnedFd> {
    let is_lxcfs = |pid: &i32| std::fs::read_to_string(format!("/proc/{pid}/comm")).is_ok_and(|name| name.trim_end() == "lxcfs");
    sys::pidfd(procfs::children(monitor).into_iter().find(is_lxcfs)?).ok()
}

/// Unmounts the files of an lxcfs that has exited in the container with this `init`. Its programs then read the server's values, and
/// get no errors. The caller must have one thread, and must reap the child that does this, because a container can block it.
pub fn uncover(init: i32) {
    let Ok(container) = sys::pidfd(init) else { return };
    // SAFETY: the process has one thread, and the child exits without returning.
    if matches!(unsafe { fork() }, Ok(ForkResult::Child)) {
        if sys::join_namespaces(container.as_fd(), libc::CLONE_NEWNS).is_ok() {
            for file in FILES {
                let _ = umount2(&Path::new("/").join(file), MntFlags::MNT_DETACH | MntFlags::UMOUNT_NOFOLLOW);
            }
        }
        // SAFETY: the call takes only an integer.
        unsafe { libc::_exit(0) }
    }
}
