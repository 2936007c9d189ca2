//! Where everything of a pod lies. The only place that knows names of files.

use crate::{Error, Result};
use api::{InstanceId, Name};
use serde::{Deserialize, Serialize};
use std::{
    fs::{DirBuilder, Permissions, set_permissions},
    os::{
        fd::{AsRawFd as _, OwnedFd},
        unix::fs::{DirBuilderExt as _, PermissionsExt as _},
    },
    path::{Path, PathBuf},
};

/// Directories of one pod.
///
/// `run` is lost at reboot: socket, bundle, mount points. `state` is kept over stop and start: what was asked for, how the
/// last run ended, the writable layers. `log` holds what the containers wrote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodPaths {
    /// Below [`crate::Options::run_dir`].
    pub run: PathBuf,
    /// Below [`crate::Options::state_dir`].
    pub state: PathBuf,
    /// Below [`crate::Options::log_dir`].
    pub log: PathBuf,
}

/// Name of the control socket in the run directory.
pub const SOCKET: &str = "control.sock";

/// The control socket in an open run directory, as a path that is short whatever the directory's name: a socket's has 107 bytes at most.
pub fn socket_in(directory: &OwnedFd) -> PathBuf {
    format!("/proc/self/fd/{}/{SOCKET}", directory.as_raw_fd()).into()
}

impl PodPaths {
    /// Locks the pod's mounts until the result is dropped. A pod without a state directory has no mounts, and gets no lock.
    ///
    /// `cp` mounts the root of a stopped container in the run directory. Without the lock, a start or a removal that empties that directory
    /// at the same time would delete the container's files through the new mount.
    pub fn lock_mounts(&self) -> Result<Option<nix::fcntl::Flock<std::fs::File>>> {
        let directory = match std::fs::File::open(&self.state) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(|error| Error::io("open", &self.state, error))?,
        };
        let locked = nix::fcntl::Flock::lock(directory, nix::fcntl::FlockArg::LockExclusive);
        locked.map(Some).map_err(|(_, error)| Error::io("lock", &self.state, error))
    }

    /// The directories of this pod.
    pub fn new(options: &crate::Options, id: InstanceId) -> Self {
        let name = id.to_string();
        Self { run: options.run_dir.join(&name), state: options.state_dir.join(&name), log: options.log_dir.join(&name) }
    }

    /// What the shim is told.
    pub fn task_file(&self) -> PathBuf {
        self.run.join("shim.json")
    }

    /// What was asked for last.
    pub fn pod_file(&self) -> PathBuf {
        self.state.join("pod.json")
    }

    /// How the last run ended.
    pub fn exit_file(&self) -> PathBuf {
        self.state.join("exit.json")
    }

    /// Log of a container.
    pub fn log_file(&self, container: &Name) -> PathBuf {
        self.log.join(format!("{container}.log"))
    }

    /// Paths of one of its containers.
    pub fn container(&self, name: &Name) -> ContainerPaths {
        ContainerPaths { run: self.run.join("c").join(name.as_str()), state: self.state.join("c").join(name.as_str()) }
    }
}

/// FNV-1a with 64 bits (RFC 9923).
fn fingerprint(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

/// Directories of one container of a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContainerPaths {
    run: PathBuf,
    state: PathBuf,
}

impl ContainerPaths {
    /// Where parts of volumes are mounted first.
    pub fn subpaths(&self) -> PathBuf {
        self.run.join("subpaths")
    }

    /// Holds `config.json`.
    pub fn bundle(&self) -> PathBuf {
        self.run.join("bundle")
    }

    /// Mount point of the root, in the container's own mount namespace.
    pub fn root(&self) -> PathBuf {
        self.run.join("root")
    }

    /// Mount point of the root in the server's mount namespace, while the container is stopped and somebody looks.
    pub fn view(&self) -> PathBuf {
        self.run.join("view")
    }

    /// Short links to layers, and mount points of layers and volumes with shifted owners.
    pub fn layers(&self) -> PathBuf {
        self.run.join("layers")
    }

    /// The writable layer.
    pub fn upper(&self) -> PathBuf {
        self.state.join("upper")
    }

    /// What the overlay file system needs beside the writable layer.
    pub fn work(&self) -> PathBuf {
        self.state.join("work")
    }

    /// Generated `/etc/hosts`, `/etc/hostname` and `/etc/resolv.conf`.
    pub fn etc(&self, file: &str) -> PathBuf {
        self.state.join("etc").join(file)
    }

    /// The host name that a whole system was given last.
    pub fn last_hostname(&self) -> PathBuf {
        self.state.join("given-name")
    }

    /// State of the library that makes containers.
    pub fn libcontainer_state(&self) -> PathBuf {
        self.run.join("oci")
    }

    /// What the library writes to instead of the kernel's `cgroup.procs`.
    pub fn dummy_procs_file(&self) -> PathBuf {
        self.run.join("cgroup.procs")
    }

    /// Where the server's cgroups are while the container is made, in a mount namespace of its own.
    pub fn hierarchies(&self) -> PathBuf {
        self.run.join("cgroups")
    }

    /// Mount point of a `/sys` that shows the pod's network.
    pub fn sysfs(&self) -> PathBuf {
        self.run.join("sys")
    }

    /// Configuration and log of LXC, and what is added to its list of refused system calls.
    pub fn lxc(&self) -> PathBuf {
        self.run.join("lxc")
    }

    /// What LXC calls the container: one name for each in a network namespace, where its socket is, and the same for ever. LXC's own
    /// place for this is a directory that root inside may enter, which ours are not.
    pub fn lxc_name(&self) -> String {
        format!("roost-{:016x}", fingerprint(self.run.as_os_str().as_encoded_bytes()))
    }
}

/// Makes a directory and those above it. Only root enters what is made.
pub fn create_private_dir(directory: &Path) -> Result<()> {
    let made = DirBuilder::new().recursive(true).mode(0o700).create(directory);
    made.map_err(|e| Error::io("create", directory, e))
}

/// Leaves what a library has written down in a directory to root only: it is what people gave.
pub fn restrict_to_root(directory: &Path) -> Result<()> {
    let own = |path: &Path, mode| set_permissions(path, Permissions::from_mode(mode)).map_err(|e| Error::io("close", path, e));
    own(directory, 0o700)?;
    for entry in std::fs::read_dir(directory).map_err(|e| Error::io("list", directory, e))?.flatten() {
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => restrict_to_root(&entry.path())?,
            Ok(kind) if !kind.is_symlink() => own(&entry.path(), 0o600)?,
            _ => {}
        }
    }
    Ok(())
}

/// Names of directory entries that are instance ids.
pub fn ids_in(directory: &Path) -> std::io::Result<Vec<InstanceId>> {
    let entries = match std::fs::read_dir(directory) {
        Ok(entries) => entries,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let mut ids: Vec<InstanceId> = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()).collect();
    ids.sort_unstable();
    Ok(ids)
}
