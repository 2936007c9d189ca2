//! Runs lxcfs for one system container, so that `/proc/meminfo`, `/proc/cpuinfo` and similar files show the container's limits.
//!
//! Debian's package adds a hook to LXC's `common.conf`, which binds the files below [`MOUNT_POINT`] into each container. The
//! server's own lxcfs service is not used, because restarting it would break those files in all running containers.

use super::{find_tool, fuse_server};
use crate::{Result, rootfs};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use std::{path::Path, process::Command};

/// The directory in which the package's hook looks for the files.
const MOUNT_POINT: &str = "/var/lib/lxcfs";
/// The package's other hook, which only sleeps for half a second after each stop. It waits for lxcfs's emulated cgroups, which a
/// container with a cgroup namespace does not use.
const SLEEPING_HOOK: &str = "/usr/share/lxcfs/lxc.reboot.hook";

/// Starts lxcfs, if it is installed, with its pid file in `directory`. The caller must have a private mount namespace, and gets a
/// new one, so that lxcfs does not keep the container's later mounts alive.
pub fn start(directory: &Path) -> Result<()> {
    let Some(program) = find_tool("lxcfs") else { return Ok(()) };
    let _ = umount2(MOUNT_POINT, MntFlags::MNT_DETACH);
    let _ = mount(Some("/bin/true"), SLEEPING_HOOK, None::<&str>, MsFlags::MS_BIND, None::<&str>);
    let mut command = Command::new(program);
    command.args(["-f", "-p"]).arg(directory.join("lxcfs.pid")).arg(MOUNT_POINT);
    // Without lxcfs, as on a server without FUSE, the container still runs within its limits, and sees the server's values.
    let _ = fuse_server::start(&mut command, &Path::new(MOUNT_POINT).join("proc/meminfo"));
    rootfs::unshare_mounts()
}
