//! Running pods.

use crate::{DriverError, Result, image::Upper};
use api::{
    InstanceId, Name,
    primitives::quantity::{Bytes, Span, Timestamp},
    report::InstanceStats,
    spec::{ContainerKind, HostNamespaces, Limits, Logging, Privileges, StartDependency, Tuning, system::SystemRules},
    stream::ExecRequest,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    fs::File,
    io::Read as _,
    net::{IpAddr, Ipv4Addr},
    os::unix::net::UnixStream,
    path::PathBuf,
};

/// Everything needed to run one pod, nothing left to choose: computed purely by the agent from template, image and links.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodRun {
    /// Whose.
    pub id: InstanceId,
    /// Files that each hold a deadline in milliseconds of the boot clock. The pod is killed when one of them passes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub leases: Vec<PathBuf>,
    /// Host name inside.
    pub hostname: String,
    /// Network namespace to run in, made by [`crate::Network`].
    pub netns: PathBuf,
    /// Its address, for `/etc/hosts`.
    pub address: Ipv4Addr,
    /// Content of `/etc/resolv.conf`.
    pub resolv_conf: String,
    /// Further lines of `/etc/hosts`: a name and where it leads.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hosts: Vec<(String, IpAddr)>,
    /// Namespaces of the server that it is in.
    #[serde(default, skip_serializing_if = "is_default")]
    pub shared: HostNamespaces,
    /// One or more, all of the same kind.
    pub containers: Vec<ContainerRun>,
}

/// One container of a pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerRun {
    /// Unique in the pod.
    pub name: Name,
    /// Application or system.
    pub kind: ContainerKind,
    /// Unpacked layers, lowest first, read-only. At least one.
    pub layers: Vec<PathBuf>,
    /// Program and arguments.
    pub argv: Vec<String>,
    /// Whole environment, `KEY=value`.
    pub env: Vec<String>,
    /// As the image or template says: `""`, `1000`, `www-data`, `1000:1000`. Names are looked up in the container's files.
    pub user: String,
    /// Working directory; made if absent.
    pub workdir: String,
    /// Host directories mounted inside, in order.
    pub mounts: Vec<MountRun>,
    /// Directories that the image declares to hold data (`VOLUME`): they are there, and can be written to, whatever else cannot.
    #[serde(default)]
    pub volumes: Vec<String>,
    /// Enforced by cgroups.
    pub limits: Limits,
    /// Signal that asks it to stop, by number.
    pub stop_signal: i32,
    /// Root inside is an unprivileged user outside.
    pub user_namespace: bool,
    /// Root file system is read-only.
    pub read_only: bool,
    /// A terminal instead of pipes.
    pub terminal: bool,
    /// Columns and rows of the terminal until somebody says another size.
    #[serde(default)]
    pub size: Option<(u16, u16)>,
    /// Standard input is a pipe that stays open, whoever comes and goes.
    #[serde(default)]
    pub stdin: bool,
    /// Somebody is about to come for all it says: its output is not read before they have, within limits.
    #[serde(default)]
    pub awaited: bool,
    /// It runs to its end before the next, and after the last of its kind all others start. Never the first of the pod.
    #[serde(default, skip_serializing_if = "is_default")]
    pub init_container: bool,
    /// Others of the pod that have to be there before it begins.
    #[serde(default, skip_serializing_if = "is_default")]
    pub after: Vec<StartDependency>,
    /// What it may do beyond its own walls.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rights: Privileges,
    /// How the kernel treats its programs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub tuning: Tuning,
    /// What is kept of what it says.
    #[serde(default, skip_serializing_if = "is_default")]
    pub logging: Logging,
    /// Fields of its entries in the server's journal. Empty: it has none there.
    #[serde(default, skip_serializing_if = "is_default")]
    pub journal: Vec<(String, String)>,
    /// For system containers.
    #[serde(default)]
    pub system: SystemRules,
}

/// Nothing was said: left out of what is written at each start.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Whether these words start a whole system: its console is a terminal, and it ends when it is shut down.
pub fn is_init(argv: &[String]) -> bool {
    let name = argv.first().and_then(|program| program.rsplit('/').next());
    matches!(name, Some("init" | "systemd" | "linuxrc" | "openrc-init" | "runit-init"))
}

/// A host directory or file inside a container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MountRun {
    /// On the host.
    pub source: PathBuf,
    /// Only this path inside the source is mounted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subpath: Option<PathBuf>,
    /// In the container, absolute.
    pub target: String,
    /// Cannot be written.
    pub read_only: bool,
}

/// What the runtime sees of a pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodStatus {
    /// Whose.
    pub id: InstanceId,
    /// Where it stands.
    pub state: PodState,
    /// Where each container stands in the pod's order, while it runs.
    pub turns: BTreeMap<Name, StartState>,
    /// Main process of the first container in the server's numbering, while it runs.
    pub pid: Option<u32>,
    /// When the current or last run began.
    pub started: Option<Timestamp>,
    /// Exit code of the first container's last run; 128 + signal number when killed by one.
    pub exit_code: Option<i32>,
    /// A sentence: killed for want of memory, could not be started because….
    pub message: Option<String>,
}

impl PodStatus {
    /// Whether a container has begun. One of which nothing is said began with the pod.
    pub fn has_started(&self, container: &Name) -> bool {
        self.turns.get(container).is_none_or(StartState::has_started)
    }

    /// Whether all have.
    pub fn all_started(&self) -> bool {
        self.turns.values().all(StartState::has_started)
    }
}

/// Where a container stands in the order of its pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StartState {
    /// It waits for another.
    After(StartDependency),
    /// It begins now.
    Next,
    /// It has begun, then.
    Begun(Timestamp),
}

impl StartState {
    const fn has_started(&self) -> bool {
        matches!(self, Self::Begun(_))
    }
}

/// Where a pod stands in the runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PodState {
    /// Its programs run.
    Running,
    /// Held still.
    Frozen,
    /// Not running; files kept.
    Stopped,
}

/// A command running in a container, with the host's ends of its streams. Dropping `stdin` closes it.
pub struct ExecHandle {
    /// Write end of standard input; with a terminal, its controlling end (read and write).
    pub stdin: Option<File>,
    /// Read end of standard output; None with a terminal.
    pub stdout: Option<File>,
    /// Read end of standard error; None with a terminal.
    pub stderr: Option<File>,
    /// Leads to who looks after the command. Its exit code comes from there, last, as a big-endian i32: 128 + signal number when a signal
    /// ended it. Each byte that goes there is the number of a signal for it, [`ALONE`] or [`LET_GO`]. Closed before the exit code has come, it
    /// ends the command and all that it has started, unless that was let go.
    pub control: UnixStream,
}

/// Sent to who looks after a command: what it has started and left running ends with it.
pub const KILL_LEFTOVERS: u8 = 0;
/// Sent to who looks after a command: when nobody is there any more, it goes on.
pub const DETACH: u8 = 255;

impl ExecHandle {
    /// Blocks until the command has ended: its exit code.
    pub fn wait(&mut self) -> Result<i32> {
        let mut code = [0; 4];
        let received = self.control.read_exact(&mut code);
        received.map(|()| i32::from_be_bytes(code)).map_err(|_| DriverError::retryable(EXEC_MONITOR_GONE))
    }
}

/// The sentence about a command whose control was closed from the other side.
pub const EXEC_MONITOR_GONE: &str = "the process that looked after the command is gone, and how the command ended is not known";

/// Where and what a runtime can.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuntimeInfo {
    /// `oci` or `lxc`.
    pub name: String,
    /// Kind of containers it runs.
    pub kind: ContainerKind,
    /// `v1`, `v2` or `hybrid`.
    pub cgroups: String,
    /// None: it works here. Else why not, in words.
    pub unavailable: Option<String>,
}

/// Called from any thread when something about a pod has changed: look at it again.
pub type PodChanged = Box<dyn Fn(InstanceId) + Send + Sync>;

/// Runs pods of one kind. A pod outlives the process that started it; a new process finds all of them again by `observe`.
pub trait Runtime: Adjust + Send + Sync {
    /// Where and what it can.
    fn info(&self) -> RuntimeInfo;

    /// Every pod of this runtime on the server, running or stopped, from what is really there. Adopts what a former
    /// process started. `changed` (set once, at start) is called whenever a pod ends, is found ended, or one of its containers begins after others.
    fn observe(&self) -> Result<Vec<PodStatus>>;

    /// Makes the pod run. One that runs is left alone; one that is stopped is started again with its files as they were.
    fn ensure(&self, pod: &PodRun) -> Result<PodStatus>;

    /// Asks it to stop, kills it after `grace`, and waits until all its processes are gone. Files are kept.
    fn stop(&self, id: InstanceId, grace: Span) -> Result<PodStatus>;

    /// Removes what is left: processes (killed), cgroups, mounts, files. Nothing there is fine.
    fn remove(&self, id: InstanceId) -> Result<()>;

    /// Holds all processes still, or lets them go on.
    fn freeze(&self, id: InstanceId, frozen: bool) -> Result<()>;

    /// Sends a signal to the main process of a container, or of each.
    fn signal(&self, id: InstanceId, container: Option<&Name>, signal: i32) -> Result<()>;

    /// Runs a command in a container, with the container's own limits, capabilities and user.
    fn exec(&self, id: InstanceId, request: &ExecRequest) -> Result<ExecHandle>;
}

/// Makes or changes a pod without starting it anew. Apart from [`Runtime`], which it is a part of, since it is of another kind.
pub trait Adjust {
    /// Gives a pod that never ran its files, so that they can be looked at and changed: it is as after a stop, without an exit code.
    /// One that is there already is left alone.
    fn prepare(&self, pod: &PodRun) -> Result<PodStatus>;

    /// Where a container keeps its own files between runs, each path with a label. They need not exist. A pod that is made later starts
    /// with what was put there, and [`Runtime::remove`] removes it.
    fn own_files(&self, id: InstanceId, container: &Name) -> Vec<(&'static str, PathBuf)>;

    /// The pod as it was last started or prepared. None if the runtime has no readable record of it.
    fn last_run(&self, id: InstanceId) -> Option<PodRun>;

    /// Holds each of these containers to other limits from now on, also in later runs of the same files. A limit below what is
    /// in use, which the kernel does not take, is an error that may pass.
    fn set_limits(&self, id: InstanceId, limits: &[(Name, Limits)]) -> Result<()>;

    /// This container of a pod that runs is healthy: those that wait for that may begin.
    fn mark_healthy(&self, id: InstanceId, healthy: &Name) -> Result<PodStatus>;
}

/// A connection to a container's program. It ends with the program, or when dropped; the program does not notice either.
pub struct Console {
    /// Frames of [`api::stream`] both ways, the last one the exit code. What a slow reader leaves too long is left out, and said to be.
    pub stream: UnixStream,
    /// It has a terminal.
    pub terminal: bool,
    /// It hears what is sent.
    pub input: bool,
    /// What the log held when the connection began: the stream goes on from there, byte by byte.
    pub logged: LogPosition,
}

/// A place in a container's log, across rotations: a file, and how far into it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPosition {
    /// Inode of the file.
    pub inode: u64,
    /// Bytes from its beginning.
    pub offset: u64,
}

/// What a pod uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PodUsage {
    /// Memory charged to it, without reclaimable page cache.
    pub memory: Bytes,
    /// Processor time since its start, in microseconds.
    pub cpu_micros: u64,
}

/// What can be read of a pod, and said to its programs, without changing it. Apart from [`Runtime`], since every runtime here shares it.
pub trait Inspect: crate::counters::Meter + Send + Sync {
    /// Use of resources.
    fn stats(&self, id: InstanceId) -> Result<InstanceStats>;

    /// Those of these figures that are looked at all the time, for as little work as they can be had.
    fn usage(&self, id: InstanceId) -> Result<PodUsage>;

    /// How many of its processes were killed for want of memory: the one figure of [`Inspect::stats`] that is looked at all the time.
    fn oom_kills(&self, id: InstanceId) -> Result<u64>;

    /// The directory that holds `<container>.log` (lines of [`api::stream::LogLine`]) and its rotated predecessors
    /// `<container>.log.1` (newer), `.2` and so on, as many as [`Logging::files`] says.
    fn log_directory(&self, id: InstanceId) -> PathBuf;

    /// The root file system of a container as seen from the host, for `cp`: a directory, even while it is stopped.
    fn root_directory(&self, id: InstanceId, container: Option<&Name>) -> Result<PathBuf>;

    /// Connects to the program of a container that runs. `whole`: who asks is the one that is awaited, and reads as fast as they can.
    fn attach(&self, id: InstanceId, container: Option<&Name>, whole: bool) -> Result<Console>;

    /// What a container has changed of its image's files. None while it has never been started.
    fn writable_layer(&self, id: InstanceId, container: Option<&Name>) -> Result<Option<Upper>>;

    /// Who in that directory is root inside: 0, or the first user of a user namespace, whom all others follow.
    fn root_host_id(&self, id: InstanceId, container: Option<&Name>) -> Result<u32>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn init_systems_are_recognised_by_program_name() {
        let init = |text: &str| is_init(&text.split(' ').map(str::to_owned).collect::<Vec<_>>());
        assert!(init("/sbin/init") && init("init --log-target=console") && init("/lib/systemd/systemd"));
        assert!(!init("/bin/sh -c init") && !init("/usr/bin/initdb") && !is_init(&[]));
    }
}
