//! The trait for inspecting pods and attaching to their processes.

use crate::{Result, image::Upper};
use model::{InstanceId, Name, primitives::quantity::Bytes, report::InstanceStats};
use serde::{Deserialize, Serialize};
use std::{
    os::unix::net::{UnixListener, UnixStream},
    path::PathBuf,
};

/// A connection to a container's main process. It closes when the process exits or the value is dropped. Disconnecting does not
/// affect the process.
pub struct Console {
    /// Carries [`model::stream`] frames in both directions, ending with the exit code. If the reader is too slow, output is dropped
    /// and a notice is sent instead.
    pub stream: UnixStream,
    /// Whether the process has a terminal.
    pub terminal: bool,
    /// Whether the process accepts input.
    pub input: bool,
    /// The end of the log at the time of connecting. The stream continues from exactly that byte.
    pub logged: LogPosition,
}

/// A position in a container's log that stays valid across log rotations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    /// The inode number of the log file.
    pub inode: u64,
    /// The offset in bytes from the start of the file.
    pub offset: u64,
}

/// A pod's memory and CPU usage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PodUsage {
    /// The memory charged to the pod, excluding reclaimable page cache.
    pub memory: Bytes,
    /// The CPU time used since the pod started, in microseconds.
    pub cpu_micros: u64,
}

/// Gives out the sockets that a runtime has mounted in pods. They stay open while their pod runs, even without an agent.
pub trait Listeners {
    /// Returns a copy of each listening socket of a running pod.
    fn listeners(&self, _id: InstanceId) -> Result<Vec<UnixListener>> {
        Ok(Vec::new())
    }
}

/// Inspects pods and attaches to their processes. This is separate from [`crate::Runtime`] because all runtimes share one
/// implementation.
pub trait Inspect: crate::counters::Meter + Listeners + Send + Sync {
    /// Returns the pod's full resource statistics.
    fn stats(&self, id: InstanceId) -> Result<InstanceStats>;

    /// Returns only the pod's memory and CPU usage. This is polled constantly, so it is cheaper than [`Inspect::stats`].
    fn usage(&self, id: InstanceId) -> Result<PodUsage>;

    /// Returns the directory that holds `<container>.log` (lines of [`model::stream::LogLine`]) and its rotated files
    /// `<container>.log.1` (newest), `.2` and so on, up to the number in [`model::spec::Logging::files`].
    fn log_directory(&self, id: InstanceId) -> PathBuf;

    /// Returns the host path of a container's root file system, for `cp`. This also works while the container is stopped.
    fn root_directory(&self, id: InstanceId, container: Option<&Name>) -> Result<PathBuf>;

    /// Connects to the main process of a running container. Set `whole` for the client that the container is waiting for (see
    /// [`crate::runtime::ContainerRun::awaited`]). That client receives the complete output, however slowly it reads.
    fn attach(&self, id: InstanceId, container: Option<&Name>, whole: bool) -> Result<Console>;

    /// Returns the path of a running container's PID namespace.
    fn pid_namespace(&self, _id: InstanceId, _container: &Name) -> Result<PathBuf> {
        Err(crate::DriverError::fatal("this runtime cannot share the processes of a container"))
    }

    /// Returns a container's writable layer, or `None` if the container has never been started.
    fn writable_layer(&self, id: InstanceId, container: Option<&Name>) -> Result<Option<Upper>>;

    /// Returns the host id that owns root's files in the container's root directory: 0, or the first id of the container's user
    /// namespace. All other ids are offset by the same amount.
    fn root_host_id(&self, id: InstanceId, container: Option<&Name>) -> Result<u32>;
}
