//! Keeps builds and commits running while the leader changes, so that the next leader gets their progress and result.

use base::{supervise::Scope, sync::IgnorePoison as _};
use model::image::ImageProgress;
use std::{collections::BTreeMap, sync::Mutex, time::Duration};
use tokio::sync::mpsc::{self, Receiver, Sender};

/// How long a task, or its result, is kept without a manager. A takeover or a restart takes much less.
const RETENTION: Duration = Duration::from_secs(300);
/// The number of progress lines that are buffered for a manager.
const LINES_MAX: usize = 16;
/// The number of managers that may be waiting to attach to one task.
const LISTENERS_MAX: usize = 16;

type Listener = Sender<ImageProgress>;

/// The tasks, by the id of their operation.
#[derive(Default)]
pub struct ResumableTasks(Mutex<BTreeMap<String, Sender<Listener>>>);

impl ResumableTasks {
    /// Registers a task by its progress lines, unless it exists. A task can be cancelled by dropping those lines.
    pub fn start(&self, scope: &Scope, id: &str, start: impl FnOnce() -> Receiver<ImageProgress>) {
        let mut all = self.0.lock().ignore_poison();
        all.retain(|_, task| !task.is_closed());
        all.entry(id.to_owned()).or_insert_with(|| {
            let (task, listeners) = mpsc::channel(LISTENERS_MAX);
            scope.job(relay(start(), listeners));
            task
        });
    }

    /// Returns the further lines of a task, which end with its result. Any earlier listener gets no more lines.
    pub fn attach(&self, id: &str) -> Option<Receiver<ImageProgress>> {
        let (listener, lines) = mpsc::channel(LINES_MAX);
        self.0.lock().ignore_poison().get(id)?.try_send(listener).ok().map(|()| lines)
    }

    pub fn cancel(&self, id: &str) {
        self.0.lock().ignore_poison().remove(id);
    }
}

async fn relay(mut lines: Receiver<ImageProgress>, mut listeners: Receiver<Listener>) {
    let (mut next, mut result) = (listeners.recv().await, None);
    while let Some(listener) = next {
        let expired = async {
            forward(&mut lines, listener, &mut result).await;
            tokio::time::sleep(RETENTION).await;
        };
        next = tokio::select! {
            biased;
            next = listeners.recv() => next,
            () = expired => None,
        };
    }
}

/// Sends lines until the listener has the result or has disconnected.
async fn forward(lines: &mut Receiver<ImageProgress>, listener: Listener, result: &mut Option<ImageProgress>) -> Option<()> {
    while result.is_none() {
        let line = tokio::select! {
            biased;
            () = listener.closed() => None,
            line = lines.recv() => line,
        };
        match line? {
            last @ (ImageProgress::Done { .. } | ImageProgress::Failed { .. }) => *result = Some(last),
            line => listener.send(line).await.ok()?,
        }
    }
    listener.send(result.clone()?).await.ok()
}
