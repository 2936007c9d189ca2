//! Runs pods: OCI containers through libcontainer and system containers through LXC, both behind [`driver::Runtime`].
//!
//! Each pod has a **shim**, a small process of the Roost binary. The shim is the parent of the pod's containers, writes their
//! logs and records how they exited. It does not depend on the agent: a restarted agent finds the shims by their sockets.
//!
//! *Invariants:* all state of a pod is in the directories of [`Options`] and in the pod's cgroup, and `remove` deletes it. The
//! mounts of a root file system exist only in the container's mount namespace, and disappear with its last process. The exit
//! record is on disk before the pod is reported as stopped.

mod cgroup;
mod container;
mod engine;
mod error;
mod exec;
mod fencing;
mod lxc;
mod oci;
mod paths;
mod record;
mod rootfs;
mod security;
pub mod shim;
mod sys;
mod termination_log;

pub use cgroup::background::{pace_background, run_in_background, set_background};
pub use cgroup::builds::BuildCgroup;
pub use cgroup::reserve::{leave_reserve, remove_reserve, reserve_for_daemon};
pub use container::cdi::GpuInventory;
pub use engine::inspect::Inspector;
pub use error::{Error, Result};
pub use lxc::Lxc;
pub use oci::Oci;
pub use security::apparmor::{AppArmorGap, check as check_apparmor, install as install_apparmor, remove as remove_apparmor};

use std::{ffi::OsString, path::PathBuf};

/// The directories that a runtime uses, and the command that starts its shims.
#[derive(Clone, Debug)]
pub struct Options {
    /// The directory for sockets and OCI bundles, which a reboot clears. Usually `/run/roost/pods`.
    pub run_dir: PathBuf,
    /// The persistent directory for writable layers and exit records. Usually `/var/lib/roost/pods`. Its file system must be
    /// usable as an overlayfs upper directory.
    pub state_dir: PathBuf,
    /// The directory for container logs, which are kept until the pod is removed.
    pub log_dir: PathBuf,
    /// The parent cgroup of all pod cgroups. Usually `roost`.
    pub cgroup_parent: String,
    /// Whether the writable layers of application containers ignore requests to sync. Such a layer cannot be mounted again, so
    /// this suits only pods that run once and are discarded after a crash.
    pub volatile: bool,
    /// The program and leading arguments that run [`shim::main`], such as `["/usr/bin/roost", "shim"]`.
    pub shim: Vec<OsString>,
}

/// Removes the parent cgroup of all pods. This is the last step in cleaning up a server, after all pods have been removed.
pub fn remove_cgroup_parent(parent: &str) -> Result<()> {
    cgroup::CgroupLayout::detect()?.remove(parent)
}

/// Whether containers on this server can use a cgroup controller, such as `memory`.
pub fn has_cgroup_controller(controller: &str) -> bool {
    cgroup::CgroupLayout::detect().is_ok_and(|layout| layout.has_controller(controller))
}
