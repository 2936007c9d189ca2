//! Supervised async tasks. This is the only module that spawns tasks. Tasks belong to a group, called a scope. If a long-running
//! task (a component) exits, its whole scope stops and reports the reason.

use crate::simulation;
use std::{
    any::Any,
    future::Future,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::{Pin, pin},
    sync::{Arc, OnceLock},
    task::Poll,
    time::Duration,
};
use tokio::{
    runtime::Handle,
    sync::{Mutex, oneshot, watch},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// A boxed task. The public functions box their argument at once, so that the code that runs it is compiled only once.
type Task<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A group of tasks that are stopped together. Clones refer to the same group.
#[derive(Clone)]
pub struct Scope {
    tracker: TaskTracker,
    stop: CancellationToken,
    failure: Arc<Mutex<Option<String>>>,
    grace_limit: Arc<OnceLock<Duration>>,
}

impl Default for Scope {
    fn default() -> Self {
        Self::new()
    }
}

impl Scope {
    /// Creates a scope without tasks.
    pub fn new() -> Self {
        Self { tracker: TaskTracker::new(), stop: CancellationToken::new(), failure: Arc::default(), grace_limit: Arc::default() }
    }

    /// Spawns a task that must run for as long as the scope. If it returns or panics earlier, the whole scope stops with an
    /// error.
    pub fn component(&self, name: &'static str, future: impl Future<Output = Result<(), String>> + Send + 'static) {
        self.boxed_component(name, Box::pin(future));
    }

    fn boxed_component(&self, name: &'static str, future: Task<Result<(), String>>) {
        let scope = self.clone();
        self.launch(async move {
            let stop = scope.stop.clone();
            tokio::select! {
                // Check first whether the scope is stopping. A task that watches for that itself may return at the same moment,
                // which is not a failure.
                biased;
                () = stop.cancelled() => {}
                ended = catch_panic(future) => scope.fail(match ended {
                    Ok(Ok(())) => format!("{name} ended"),
                    Ok(Err(why)) | Err(why) => format!("{name}: {why}"),
                }).await,
            }
        });
    }

    /// Spawns a task that may finish normally, but whose panic stops the scope, because other tasks depend on its work.
    pub fn critical_job<F>(&self, name: &'static str, future: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let scope = self.clone();
        self.job(async move {
            if let Err(why) = catch_panic(future).await {
                scope.fail(format!("{name}: {why}")).await;
            }
        });
    }

    async fn fail(&self, why: String) {
        tracing::error!(why, "component ended");
        self.failure.lock().await.get_or_insert(why);
        self.stop.cancel();
    }

    /// Spawns a finite task, such as a connection or a request. It may finish on its own, and is cancelled when the scope stops.
    pub fn job(&self, future: impl Future<Output = ()> + Send + 'static) {
        self.boxed_job(Box::pin(future));
    }

    fn boxed_job(&self, future: Task<()>) {
        let stop = self.stop.clone();
        self.launch(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                () = future => {}
            }
        });
    }

    /// Spawns a task that watches [`Scope::stopping`] itself. After the scope stops, the task has `grace` to finish before it is
    /// cancelled.
    pub fn graceful_job(&self, grace: Duration, future: impl Future<Output = ()> + Send + 'static) {
        self.boxed_graceful_job(grace, Box::pin(future));
    }

    fn boxed_graceful_job(&self, grace: Duration, future: Task<()>) {
        let (stop, limit) = (self.stop.clone(), Arc::clone(&self.grace_limit));
        self.launch(async move {
            let cut = async {
                stop.cancelled().await;
                tokio::time::sleep(limit.get().map_or(grace, |limit| grace.min(*limit))).await;
            };
            tokio::select! {
                () = cut => {}
                () = future => {}
            }
        });
    }

    #[allow(clippy::disallowed_methods, reason = "this is the one permitted wrapper")]
    fn launch<F>(&self, future: F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let task: Task<()> = Box::pin(self.tracker.track_future(future));
        match simulation::installed() {
            Some(environment) => environment.spawn(task),
            None => drop(tokio::spawn(task)),
        }
    }

    /// Runs blocking work on Tokio's blocking thread pool and returns its result. Fails if the work panics. The work must wait
    /// only through [`block_on`] and [`block_for`], because a simulation runs it on the thread of all other tasks.
    pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, String> {
        let result = Self::boxed_blocking(Box::new(move || Box::new(work()))).await?;
        result.downcast().map(|result| *result).map_err(|_| "blocking task: its result has another type".to_owned())
    }

    #[allow(clippy::disallowed_methods, reason = "this is the one permitted wrapper")]
    async fn boxed_blocking(work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>) -> Result<Box<dyn Any + Send>, String> {
        if simulation::installed().is_none() {
            return tokio::task::spawn_blocking(work).await.map_err(|e| format!("blocking task: {e}"));
        }
        let (sender, result) = oneshot::channel();
        if let Some(environment) = simulation::installed() {
            environment.spawn_blocking(Box::new(move || drop(sender.send(work()))));
        }
        result.await.map_err(|_| "blocking task: it panicked".to_owned())
    }

    /// Signals all tasks in the scope to stop, without waiting for them.
    pub fn stop(&self) {
        self.stop.cancel();
    }

    /// Like [`Scope::stop`], but gives no [`Scope::graceful_job`] more than `limit` to finish.
    pub fn stop_within(&self, limit: Duration) {
        let _ = self.grace_limit.set(limit);
        self.stop();
    }

    /// Resolves once the scope has been signalled to stop.
    pub async fn stopping(&self) {
        self.stop.cancelled().await;
    }

    /// Waits until the scope has stopped and all its tasks have finished. Returns the first failure of a task spawned with
    /// `component` or `critical_job`, if any.
    pub async fn join(self) -> Result<(), String> {
        self.stop.cancelled().await;
        self.tracker.close();
        self.tracker.wait().await;
        self.failure.lock().await.take().map_or(Ok(()), Err)
    }
}

/// Waits for a future from within [`Scope::blocking`].
pub fn block_on<T>(runtime: &Handle, future: impl Future<Output = T>) -> T {
    let Some(environment) = simulation::installed() else { return runtime.block_on(future) };
    let (mut future, mut output) = (pin!(future), None);
    loop {
        environment.block_on(pin!(async { output = Some(future.as_mut().await) }));
        if let Some(output) = output.take() {
            return output;
        }
    }
}

/// Sleeps from within [`Scope::blocking`].
pub fn block_for(duration: Duration) {
    match simulation::installed() {
        Some(environment) => environment.block_on(pin!(tokio::time::sleep(duration))),
        None => std::thread::sleep(duration),
    }
}

/// Runs a future and converts a panic into an error. The panic is still printed to standard error, and the future is not polled
/// again.
async fn catch_panic<F: Future>(future: F) -> Result<F::Output, String> {
    let mut future = Box::pin(future);
    std::future::poll_fn(move |context| {
        let asked = catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(context)));
        asked.map_or_else(|panic| Poll::Ready(Err(format!("panicked: {}", panic_message(&*panic)))), |poll| poll.map(Ok))
    })
    .await
}

fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}

/// A wake-up signal that carries no data. Several wake-ups before a listener's next check count as one.
#[derive(Clone)]
pub struct Signal(watch::Sender<u64>);

impl Default for Signal {
    fn default() -> Self {
        Self::new()
    }
}

impl Signal {
    /// Creates a signal without listeners.
    pub fn new() -> Self {
        Self(watch::Sender::new(0))
    }
    /// Wakes all listeners.
    pub fn wake(&self) {
        self.0.send_modify(|n| *n = n.wrapping_add(1));
    }
    /// Returns a receiver that is notified of future wake-ups only.
    pub fn listen(&self) -> watch::Receiver<u64> {
        self.0.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_component_that_ends_ends_the_scope_and_is_named() {
        let scope = Scope::new();
        scope.component("steady", std::future::pending());
        scope.component("frail", async { Err("broke".to_owned()) });
        assert_eq!(scope.join().await, Err("frail: broke".to_owned()));
    }

    #[tokio::test]
    async fn a_panic_stops_the_scope_only_in_a_component_or_critical_job() {
        let broken = |part: &'static str| async move { panic!("{part} is broken") };
        let scope = Scope::new();
        scope.job(broken("a job"));
        scope.component("loop", async move { Err(format!("{:?} is not reached", broken("it").await)) });
        assert_eq!(scope.join().await, Err("loop: panicked: it is broken".to_owned()));
        let scope = Scope::new();
        scope.critical_job("fine", async {});
        scope.critical_job("worker", broken("it"));
        assert_eq!(scope.join().await, Err("worker: panicked: it is broken".to_owned()));
    }

    #[tokio::test]
    async fn a_limit_shortens_the_grace() {
        let scope = Scope::new();
        scope.graceful_job(Duration::from_secs(600), std::future::pending());
        scope.stop_within(Duration::from_millis(1));
        assert_eq!(tokio::time::timeout(Duration::from_secs(10), scope.join()).await, Ok(Ok(())));
    }

    #[tokio::test]
    async fn stop_is_not_a_failure() {
        let scope = Scope::new();
        scope.component("steady", std::future::pending());
        scope.stop();
        assert_eq!(scope.join().await, Ok(()));
    }
}
