//! A handle to the worker process of a backup session. Dropping the handle kills the process.

use api::{
    Error, Result,
    backup::session::{Access, Reply, Task, WORKER},
};
use serde_json::Value;
use std::{path::Path, process::Stdio};
use tokio::process::{Child, Command};
use wire::framing::json_channel::{self, Incoming, Outgoing};

pub struct Worker {
    _child: Child,
    replies: Incoming,
    tasks: Outgoing,
}

fn worker_exited<E>(_: E) -> Error {
    Error::failed("the backup worker ended unexpectedly")
}

impl Worker {
    pub async fn start(directory: &Path, access: &Access) -> Result<Self> {
        // This runs the same build as the current process, even if the binary has been replaced.
        let mut command = Command::new("/proc/self/exe");
        command.arg0("roost").arg(WORKER).arg(directory).stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn().map_err(|error| Error::failed(format!("cannot start a backup worker: {error}")))?;
        let (from, to) = child.stdout.take().zip(child.stdin.take()).ok_or_else(|| worker_exited(()))?;
        let (replies, mut tasks) = json_channel::split(tokio::io::join(from, to));
        tasks.send(access).await.map_err(worker_exited)?;
        Ok(Self { _child: child, replies, tasks })
    }

    /// Sends a task to the worker, forwards its progress messages and returns its result.
    pub async fn run_task(&mut self, task: &Task, progress: &mut Outgoing) -> Result<Value> {
        self.tasks.send(task).await.map_err(worker_exited)?;
        loop {
            match self.replies.receive().await.map_err(worker_exited)? {
                Reply::Done(result) => return result,
                other => progress.send(&other).await?,
            }
        }
    }
}
