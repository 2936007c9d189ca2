//! Sends an endpoint's writes to the manager. Writes that arrive while a request is in flight are batched into the next request.

use super::{Replica, Upstream};
use base::supervise::Scope;
use discovery::{Answer, Command, IndexedAnswer};
use model::{Error, Result};
use std::{sync::Arc, time::Duration};
use tokio::sync::{mpsc, oneshot};

/// The capacity of the write queue. When it is full, further writes wait for space.
const QUEUE_CAPACITY: usize = 4096;
/// The maximum number of commands in one request to the manager.
const MAX_BATCH_COMMANDS: usize = 256;
/// The maximum total size of the values in one request, in bytes. It is well below the manager's limit.
const BYTES_MAX: usize = 2 << 20;
/// The timeout for a write to appear in the local replica, counted from its submission.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// A queued command, with the channel for its result.
struct QueuedWrite {
    command: Command,
    reply: oneshot::Sender<Result<IndexedAnswer>>,
}

/// The handle through which an endpoint submits writes to the manager.
pub struct Writer {
    queue: mpsc::Sender<QueuedWrite>,
    replica: Arc<Replica>,
}

impl Writer {
    /// Starts the task that sends queued writes to the manager.
    pub fn start(upstream: Arc<dyn Upstream>, replica: Arc<Replica>, scope: &Scope) -> Self {
        let (queue, waiting) = mpsc::channel(QUEUE_CAPACITY);
        scope.component("writes", send(upstream, waiting));
        Self { queue, replica }
    }

    /// Sends a command to the manager and returns its result. On success its changes are on the manager's disk and in the local
    /// replica.
    pub async fn submit(&self, command: Command) -> Result<Answer> {
        let until = base::env::timer() + WRITE_TIMEOUT;
        let (reply, answer) = oneshot::channel();
        let ending = || Error::unreachable("the endpoint is ending");
        self.queue.send(QueuedWrite { command, reply }).await.map_err(|_| ending())?;
        let answered = answer.await.map_err(|_| ending())??;
        if !self.replica.wait_for_index(answered.index, until).await {
            return Err(Error::unreachable(
                "the change was made, but this endpoint lost the manager before it received the result",
            ));
        }
        Ok(answered.answer)
    }
}

async fn send(upstream: Arc<dyn Upstream>, mut waiting: mpsc::Receiver<QueuedWrite>) -> Result<(), String> {
    let mut kept = None;
    loop {
        let Some(first) = (match kept.take() {
            Some(kept) => Some(kept),
            None => waiting.recv().await,
        }) else {
            return Ok(());
        };
        let mut bytes = size(&first.command);
        let mut together = vec![first];
        while together.len() < MAX_BATCH_COMMANDS
            && let Ok(next) = waiting.try_recv()
        {
            bytes += size(&next.command);
            if bytes > BYTES_MAX {
                kept = Some(next);
                break;
            }
            together.push(next);
        }
        send_batch(&*upstream, together).await;
    }
}

async fn send_batch(upstream: &dyn Upstream, batch: Vec<QueuedWrite>) {
    let (commands, replies): (Vec<_>, Vec<_>) = batch.into_iter().map(|one| (one.command, one.reply)).unzip();
    match upstream.submit(commands).await {
        Ok(outcomes) => replies.into_iter().zip(outcomes).for_each(|(reply, outcome)| drop(reply.send(outcome.into()))),
        Err(error) => replies.into_iter().for_each(|reply| drop(reply.send(Err(error.clone())))),
    }
}

/// Returns the approximate size of a command in bytes, counting only its values or payload.
fn size(command: &Command) -> usize {
    match command {
        Command::Key(wish) => wish.value.len(),
        Command::Transaction(wishes) => wishes.iter().map(|wish| wish.value.len()).sum(),
        Command::Fire(fired) => fired.payload.len(),
        _ => 0,
    }
}
