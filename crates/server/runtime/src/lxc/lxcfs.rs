//! Runs lxcfs for one system container, so that `/proc/meminfo`, `/proc/cpuinfo` and similar files show the container's limits.
//!
//! The server's own lxcfs service is not used, because restarting it would break those files in all running containers.

use super::{find_tool, fstab, fuse_server};
use crate::{Result, rootfs};
use nix::mount::{MntFlags, umount2};
use std::{path::Path, process::Command};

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
