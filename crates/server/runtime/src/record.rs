//! The data that the agent and a shim exchange: the input for starting a pod, the state of the running pod, and its exit record.

use crate::{Error, Result, error::StartFailure, paths::PodPaths};
use driver::runtime::{PodRun, StartState};
use model::{Name, Timestamp, collections::CollectMap as _, spec::ContainerKind};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    collections::BTreeMap,
    fs,
    io::Write as _,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

/// Maximum number of bytes read from one of a pod's JSON files.
const FILE_MAX: u64 = 16 << 20;

/// The input that a shim needs to run a pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShimTask {
    pub pod: PodRun,
    pub paths: PodPaths,
    /// The parent of the pod's cgroup, without a leading slash.
    pub cgroup_parent: String,
    /// See [`crate::Options::volatile`].
    #[serde(default)]
    pub volatile: bool,
}

/// Returns the kind of a pod's containers, which all have the same kind.
pub fn kind_of(pod: &PodRun) -> ContainerKind {
    pod.containers.first().map_or(ContainerKind::App, |c| c.kind)
}

/// The state of a running pod, as reported by its shim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Running {
    /// The time at which the pod's first container started.
    pub started: Timestamp,
    /// The state of each container, in the order of the pod's spec.
    pub containers: Vec<RunningContainer>,
}

/// The state of one container of a running pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningContainer {
    pub name: Name,
    /// The host pid of the main process, while it is running.
    pub pid: Option<i32>,
    /// The exit code, once the container has exited.
    pub exit_code: Option<i32>,
    /// Whether the container is waiting for another, is starting or has started. Older shims do not report it.
    #[serde(default)]
    pub turn: Option<StartState>,
    /// When the container exited. Older shims do not report it.
    #[serde(default)]
    pub ended: Option<Timestamp>,
    /// Whether the container was killed for lack of memory.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub oom_killed: bool,
    /// Whether the container has exited, and the shim waits for the request to start it again.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_restart: bool,
}

impl Running {
    /// Returns the progress of each container.
    pub fn turns(&self) -> BTreeMap<Name, StartState> {
        let turn = |one: &RunningContainer| match (one.turn.clone()?, one.exit_code) {
            (StartState::Begun(started), Some(exit_code)) => {
                let RunningContainer { ended: at, oom_killed, awaits_restart, .. } = *one;
                Some(StartState::Ended { started, at, exit_code, oom_killed, awaits_restart, message: None })
            }
            (turn, _) => Some(turn),
        };
        self.containers.iter().filter_map(|one| Some((one.name.clone(), turn(one)?))).collect_map()
    }

    /// Whether any container is still waiting to start.
    pub fn is_waiting(&self) -> bool {
        self.containers.iter().any(|container| matches!(container.turn, Some(StartState::After(_) | StartState::Next)))
    }
}

/// The outcome of a pod's run. It is written once, atomically, before the pod is reported as stopped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExitRecord {
    /// The start time, or `None` if the pod never started.
    pub started: Option<Timestamp>,
    pub ended: Timestamp,
    /// Exit code of the first container.
    pub exit_code: i32,
    /// Whether the last run ended because a container was killed for lack of memory.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub oom_killed: bool,
    /// The reason for the exit, if the code alone does not explain it.
    pub message: Option<String>,
    /// The exits of the containers that ran.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub turns: BTreeMap<Name, StartState>,
}

/// The disk space that is reserved for the exit record when a pod starts, so that the record can be written on a full disk.
const EXIT_RESERVE_BYTES: usize = 4096;
/// The longest exit message, in characters, that is certain to fit in [`EXIT_RESERVE_BYTES`].
const MAX_EXIT_MESSAGE_CHARS: usize = 600;

impl ExitRecord {
    /// Creates the record of a pod whose start failed, or whose shim was killed.
    pub fn failure(exit_code: i32, message: &str) -> Self {
        let ended = Timestamp(base::env::now_millis());
        Self { started: None, ended, exit_code, message: Some(message.to_owned()), turns: BTreeMap::new(), oom_killed: false }
    }

    /// Reserves disk space for the exit record. The pod may still run if this fails.
    pub fn reserve_space(path: &Path) -> std::io::Result<()> {
        create(&reserve_path(path))?.write_all(&[b' '; EXIT_RESERVE_BYTES])
    }

    /// Writes the exit record. If that fails, as on a full disk, uses the space that was reserved when the pod started.
    pub fn write(&self, path: &Path) -> Result<()> {
        let written = write_json(path, self).or_else(|error| self.write_reserved(path).map_err(|_| error));
        let _ = fs::remove_file(reserve_path(path));
        written
    }

    /// Writes the exit record over the start of the file that reserves its disk space. JSON parsers ignore the padding that
    /// remains after it.
    fn write_reserved(&self, path: &Path) -> std::io::Result<()> {
        let message = self.message.as_ref().map(|message| message.chars().take(MAX_EXIT_MESSAGE_CHARS).collect());
        let text = serde_json::to_vec(&Self { message, turns: BTreeMap::new(), ..self.clone() })?;
        let room = reserve_path(path);
        fs::File::options().write(true).open(&room)?.write_all(&text)?;
        fs::rename(room, path)
    }
}

fn reserve_path(path: &Path) -> PathBuf {
    path.with_extension("room")
}

/// The one-line message in which a new shim reports whether the pod started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Started {
    /// The pod is running.
    Running(Running),
    /// The start failed and was rolled back. No container is running.
    Failed(StartFailure),
}

/// Writes a value as JSON atomically, so that a reader sees either the old file or the new one.
pub fn write_json<T: Serialize>(path: &Path, value: &T) -> Result<()> {
    let text = serde_json::to_vec(value).map_err(|e| Error::text(format!("cannot encode {}: {e}", path.display())))?;
    write_file(path, &text)
}

/// Creates a file that only root can read, because it holds user-supplied values.
fn create(path: &Path) -> std::io::Result<fs::File> {
    fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// Replaces a file atomically, by writing a temporary file and renaming it.
pub fn write_file(path: &Path, content: &[u8]) -> Result<()> {
    let new = path.with_extension(format!("new{}", std::process::id()));
    let write = || -> std::io::Result<()> {
        let mut file = create(&new)?;
        file.write_all(content)?;
        fs::rename(&new, path)
    };
    write().map_err(|e| {
        let _ = fs::remove_file(&new);
        Error::io("write", path, e)
    })
}

/// Reads a JSON file. Returns `None` if it does not exist.
pub fn read_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    use std::io::Read as _;
    let file = match fs::File::open(path) {
        Ok(file) => file,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(Error::io("open", path, error)),
    };
    let mut text = Vec::new();
    file.take(FILE_MAX).read_to_end(&mut text).map_err(|e| Error::io("read", path, e))?;
    serde_json::from_slice(&text).map(Some).map_err(|e| Error::text(format!("{} is damaged: {e}", path.display())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exit_record_is_written_on_a_full_disk() {
        let top = tempfile::tempdir().unwrap();
        let path = top.path().join("exit.json");
        ExitRecord::reserve_space(&path).unwrap();
        // A directory with the temporary file's name simulates a full disk.
        let new = path.with_extension(format!("new{}", std::process::id()));
        fs::create_dir(&new).unwrap();
        let message = Some("\u{1}".repeat(10_000));
        let record =
            ExitRecord { started: None, ended: Timestamp(7), exit_code: 3, message, turns: BTreeMap::new(), oom_killed: false };
        record.write(&path).unwrap();
        let found: ExitRecord = read_json(&path).unwrap().unwrap();
        assert_eq!((found.ended, found.exit_code), (record.ended, 3));
        assert!(!reserve_path(&path).exists());
        record.write(&path).unwrap_err();
        fs::remove_dir(&new).unwrap();
        record.write(&path).unwrap();
        assert_eq!(read_json(&path).unwrap(), Some(record));
    }
}
