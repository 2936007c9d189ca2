//! What agent and shim tell each other: the order to start, the state while it runs, the record of how it ended.

use crate::{Error, Result, error::StartFailure, paths::PodPaths};
use api::{Name, Timestamp, spec::ContainerKind};
use driver::runtime::{PodRun, StartState};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::{
    fs,
    io::Write as _,
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

/// Largest file of ours that is read back.
const FILE_MAX: u64 = 16 << 20;

/// All a shim needs to run a pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShimTask {
    /// What to run.
    pub pod: PodRun,
    /// Where.
    pub paths: PodPaths,
    /// Cgroup below which the pod's own is made, without a leading slash.
    pub cgroup_parent: String,
}

/// Kind of a pod's containers: they are all of one.
pub fn kind_of(pod: &PodRun) -> ContainerKind {
    pod.containers.first().map_or(ContainerKind::App, |c| c.kind)
}

/// What a shim says of its pod while it runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Running {
    /// When its first program started.
    pub started: Timestamp,
    /// Each container, in the pod's order.
    pub containers: Vec<RunningContainer>,
}

/// One container while its pod runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningContainer {
    /// Its name in the pod.
    pub name: Name,
    /// Main process in the server's numbering, while it lives.
    pub pid: Option<i32>,
    /// How it ended.
    pub exit_code: Option<i32>,
    /// Where it stands in the pod's order. Older shims do not say that.
    #[serde(default)]
    pub turn: Option<StartState>,
}

impl Running {
    /// Whether some containers have not begun.
    pub fn is_waiting(&self) -> bool {
        self.containers.iter().any(|container| matches!(container.turn, Some(StartState::After(_) | StartState::Next)))
    }
}

/// How a run ended. Written once, by rename, before anybody can see that it has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExitRecord {
    /// When it began; none if it never did.
    pub started: Option<Timestamp>,
    /// When it ended.
    pub ended: Timestamp,
    /// Exit code of the first container.
    pub exit_code: i32,
    /// Why, when there is more to say than the code.
    pub message: Option<String>,
}

/// Bytes that are taken on the disk for the record when a run begins, so that it can be written when the disk is full.
const EXIT_RESERVE_BYTES: usize = 4096;
/// Longest message that surely fits.
const MAX_EXIT_MESSAGE_CHARS: usize = 600;

impl ExitRecord {
    /// Takes the room. Where there is none, a program may run all the same.
    pub fn reserve_space(path: &Path) -> std::io::Result<()> {
        create(&reserve_path(path))?.write_all(&[b' '; EXIT_RESERVE_BYTES])
    }

    /// Writes the record, in the room that was taken if need be.
    pub fn write(&self, path: &Path) -> Result<()> {
        let written = write_json(path, self).or_else(|error| self.write_reserved(path).map_err(|_| error));
        let _ = fs::remove_file(reserve_path(path));
        written
    }

    /// Blanks behind the value are no harm to who reads it.
    fn write_reserved(&self, path: &Path) -> std::io::Result<()> {
        let message = self.message.as_ref().map(|message| message.chars().take(MAX_EXIT_MESSAGE_CHARS).collect());
        let text = serde_json::to_vec(&Self { message, ..self.clone() })?;
        let room = reserve_path(path);
        fs::File::options().write(true).open(&room)?.write_all(&text)?;
        fs::rename(room, path)
    }
}

fn reserve_path(path: &Path) -> PathBuf {
    path.with_extension("room")
}

/// First message of a shim, one line: it runs, or why not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Started {
    /// All containers run.
    Running(Running),
    /// None runs; everything was taken back.
    Failed(StartFailure),
}

/// Writes a value as JSON so that a reader sees the old file or the new one, never half.
pub fn write_json<T: Serialize>(path: &Path, value: &T) -> Result<()> {
    let text = serde_json::to_vec(value).map_err(|e| Error::text(format!("cannot encode {}: {e}", path.display())))?;
    write_file(path, &text)
}

/// A new file that only root reads: what people gave is in it.
fn create(path: &Path) -> std::io::Result<fs::File> {
    fs::File::options().write(true).create(true).truncate(true).mode(0o600).open(path)
}

/// Replaces a file's content by rename.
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

/// Reads JSON back; none if there is no such file.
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
        // A directory of the new file's name stands for a full disk.
        let new = path.with_extension(format!("new{}", std::process::id()));
        fs::create_dir(&new).unwrap();
        let message = Some("\u{1}".repeat(10_000));
        let record = ExitRecord { started: None, ended: Timestamp(7), exit_code: 3, message };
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
