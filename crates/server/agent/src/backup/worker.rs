//! A handle to the worker process of a backup session. Dropping the handle kills the process.

use model::{
    Error, Result,
    backup::session::{Access, Reply, Task, WORKER},
};
use serde_json::Value;
use std::{path::Path, process::Stdio};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    process::Command,
};
use wire::framing::json_channel::{self, Incoming, Outgoing};

/// A function that starts the worker of a backup session, given the session's scratch directory.
pub type StartBackupWorker = fn(&Path) -> Result<BackupWorker>;

/// The worker of one backup session.
pub struct BackupWorker {
    _process: Box<dyn Send>,
    replies: Incoming,
    tasks: Outgoing,
    /// Whether a task has been sent whose result has not been received.
    is_busy: bool,
}

fn worker_exited<E>(_: E) -> Error {
    Error::failed("the backup worker ended unexpectedly")
}

impl BackupWorker {
    /// Wraps a worker that reads tasks from `stream` and writes its replies to it. Dropping `process` must end the worker.
    pub fn new(stream: impl AsyncRead + AsyncWrite + Send + 'static, process: impl Send + 'static) -> Self {
        let (replies, tasks) = json_channel::split(stream);
        Self { _process: Box::new(process), replies, tasks, is_busy: false }
    }

    /// Starts the worker as a child process.
    pub fn spawn(directory: &Path) -> Result<Self> {
        // This runs the same build as the current process, even if the binary has been replaced.
        let mut command = Command::new("/proc/self/exe");
        command.arg0("roost").arg(WORKER).arg(directory).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn().map_err(|error| Error::failed(format!("cannot start a backup worker: {error}")))?;
        let (from, to) = child.stdout.take().zip(child.stdin.take()).ok_or_else(|| worker_exited(()))?;
        Ok(Self::new(tokio::io::join(from, to), child))
    }

    /// Sends the repository's location and credentials, which the worker needs before its first task.
    pub(super) async fn send_access(&mut self, access: &Access) -> Result<()> {
        self.tasks.send(access).await.map_err(worker_exited)
    }

    /// Whether the last task was abandoned or ended the worker. Such a worker may hang, and its next reply is not for the next task.
    pub(super) const fn is_unusable(&self) -> bool {
        self.is_busy
    }

    /// Sends a task to the worker, forwards its progress messages and returns its result.
    pub(super) async fn run_task(&mut self, task: &Task, progress: &mut Outgoing) -> Result<Value> {
        self.is_busy = true;
        self.tasks.send(task).await.map_err(worker_exited)?;
        loop {
            match self.replies.receive().await.map_err(worker_exited)? {
                Reply::Done(result) => {
                    self.is_busy = false;
                    return result;
                }
                other => progress.send(&other).await?,
            }
        }
    }
}
