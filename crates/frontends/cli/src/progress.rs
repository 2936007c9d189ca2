//! Waits for a change to take effect, and shows the progress on standard error.

use api::{
    Error, Kind, Name, Result,
    image::ImageProgress,
    path,
    readiness::{self, BLOCKED_GRACE, Goal, Progress, Verdict},
    report::{Health, Phase},
    view::InstanceState,
    view::{ContainerView, JobChange, JobView, PropagationStatus},
};
use base::supervise::Scope;
use futures_util::{Stream, StreamExt as _};
use http::Method;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use std::{io::IsTerminal as _, time::Duration};
use wire::client::Client;

/// The state of a condition that a command is waiting for.
pub enum WaitState {
    /// The condition is not met yet. Holds the values for the progress bar and its status text.
    Pending { done: u32, total: u32, message: String },
    /// The condition is met.
    Reached,
    /// The condition can no longer be met.
    Failed(Error),
    /// The server is not reporting the object's state. If no update arrives within [`BLOCKED_GRACE`], the wait fails with
    /// this error.
    Unreachable(Error),
}

impl WaitState {
    /// Returns the state of a wait for a workload's readiness.
    pub fn of(goal: Goal<'_>) -> Self {
        match readiness::verdict(goal) {
            Verdict::Ready(_) | Verdict::Warning(_) => Self::Reached,
            Verdict::Pending(progress) | Verdict::Tolerated { progress, .. } => {
                let Progress { done, total, text, .. } = progress;
                Self::Pending { done, total, message: text }
            }
            Verdict::Blocked(error) => Self::Unreachable(error),
            Verdict::Failed(error) => Self::Failed(error),
        }
    }
}

/// The delay before a progress line appears, so that it does not flicker for quick operations.
const DISPLAY_DELAY: Duration = Duration::from_millis(300);

tokio::task_local! {
    static IS_HIDDEN: bool;
}

/// Runs `work`, without its progress lines if `is_hidden` is true.
pub async fn hide_if<T>(is_hidden: bool, work: impl Future<Output = T>) -> T {
    IS_HIDDEN.scope(is_hidden, work).await
}

/// A progress bar on standard error. It appears only on a terminal, and only after [`DISPLAY_DELAY`].
pub struct ProgressLine {
    bar: ProgressBar,
    started: std::time::Instant,
    display_task: Scope,
}

impl ProgressLine {
    pub fn new(name: &str) -> Self {
        let line = Self::hidden(name);
        if IS_HIDDEN.try_with(|is_hidden| *is_hidden).unwrap_or(false) {
            return line;
        }
        let later = line.bar.clone();
        line.display_task.job(async move {
            tokio::time::sleep(DISPLAY_DELAY).await;
            later.set_draw_target(ProgressDrawTarget::stderr());
            later.tick();
        });
        line
    }

    /// Creates a progress line that is never drawn. Messages passed to [`Self::note`] are still printed.
    pub fn hidden(name: &str) -> Self {
        let bar = ProgressBar::with_draw_target(Some(1), ProgressDrawTarget::hidden());
        let style = ProgressStyle::with_template("{prefix}   {msg} {bar:30.green/dim} {elapsed}");
        if let Ok(style) = style {
            bar.set_style(style.progress_chars("━━─"));
        }
        bar.set_prefix(name.to_owned());
        Self { bar, started: base::env::instant(), display_task: Scope::new() }
    }

    /// Updates the bar's position and status text.
    pub fn set(&self, done: u64, total: u64, message: &str) {
        self.bar.set_length(total.max(1));
        self.bar.set_position(done);
        self.bar.set_message(message.to_owned());
    }

    /// Prints a message above the progress line.
    pub fn note(&self, line: &str) {
        self.bar.suspend(|| crate::output::message::note(line));
    }

    /// Calls `print` while the progress line is cleared.
    pub fn suspend<T>(&self, print: impl FnOnce() -> T) -> T {
        self.bar.suspend(print)
    }

    /// Clears the progress line, and returns the time since it was created.
    pub fn finish(&self) -> Duration {
        self.display_task.stop();
        self.bar.finish_and_clear();
        self.started.elapsed()
    }
}

/// How long an image operation must be blocked before the reason is printed, when standard error is not a terminal.
const WAIT_NOTICE_DELAY: Duration = Duration::from_secs(1);

/// Returns the next progress message of an image operation. `waiting` stores the text of a `Waiting` message between calls.
///
/// Without a terminal there is no progress line, so that text is printed if nothing follows it within [`WAIT_NOTICE_DELAY`].
pub async fn next_image_progress<S>(lines: &mut S, waiting: &mut Option<String>) -> Option<Result<ImageProgress>>
where
    S: Stream<Item = Result<ImageProgress>> + Unpin,
{
    let next = match waiting.take().filter(|_| !std::io::stderr().is_terminal()) {
        Some(message) => match tokio::time::timeout(WAIT_NOTICE_DELAY, lines.next()).await {
            Ok(next) => next,
            Err(_) => {
                crate::output::message::note(&message);
                lines.next().await
            }
        },
        None => lines.next().await,
    };
    if let Some(Ok(ImageProgress::Waiting { message })) = &next {
        *waiting = Some(message.clone());
    }
    next
}

/// The object that [`wait_until`] watches, and the timeout.
#[derive(Clone, Copy)]
pub struct WaitOptions<'a> {
    /// The object's name, for the progress line and error messages.
    pub name: &'a str,
    /// The API path that streams the object's state.
    pub path: &'a str,
    pub timeout: Duration,
}

/// Watches an object until `evaluate` reports success or failure, or the timeout expires. Ctrl-C stops the wait, but does not
/// cancel the change.
///
/// Returns the object's last state (`None` if it was deleted) and the elapsed time.
pub async fn wait_until<T>(
    client: &Client,
    options: WaitOptions<'_>,
    evaluate: impl Fn(&T) -> WaitState,
) -> Result<(Option<T>, Duration)>
where
    T: serde::de::DeserializeOwned,
{
    wait_for_verdict(client, options, evaluate, std::future::pending()).await
}

/// Like [`wait_until`], but the wait also ends with the result of `verdict`. An operation can then decide when a change has
/// ended, while the object's watch shows the progress.
pub async fn wait_for_verdict<T>(
    client: &Client,
    WaitOptions { name, path, timeout }: WaitOptions<'_>,
    evaluate: impl Fn(&T) -> WaitState,
    verdict: impl Future<Output = Result<T>>,
) -> Result<(Option<T>, Duration)>
where
    T: serde::de::DeserializeOwned,
{
    let line = ProgressLine::new(name);
    let last = std::cell::RefCell::new(String::new());
    let shown = |view: &T| {
        let standing = evaluate(view);
        if let WaitState::Pending { done, total, message } = &standing {
            line.set((*done).into(), (*total).into(), message);
            last.replace(message.clone());
        }
        standing
    };
    let watched = async {
        let mut lost_at = None;
        loop {
            match watch_once(client, path, &shown, &mut lost_at).await {
                // The manager may be restarting, or another may be taking over. The change goes on afterwards, so reconnect.
                WatchOutcome::Disconnected(_) if lost_at.get_or_insert_with(base::env::timer).elapsed() < RECONNECT_TIMEOUT => {
                    tokio::time::sleep(RECONNECT_INTERVAL).await
                }
                WatchOutcome::Disconnected(error) => return Err(error),
                WatchOutcome::Finished(outcome) => return outcome,
            }
        }
    };
    let outcome = tokio::select! {
        outcome = tokio::time::timeout(timeout, watched) => outcome.unwrap_or_else(|_| Err(timeout_error(name, timeout, last.take()))),
        outcome = verdict => outcome.map(Some),
        _ = tokio::signal::ctrl_c() => Err(interrupted_error(name)),
        never = print_status_once(name, &last) => match never {},
    };
    let took = line.finish();
    outcome.map(|view| (view, took))
}

/// How long to keep reconnecting to an unreachable manager.
pub const RECONNECT_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause between attempts to reconnect to the manager.
pub const RECONNECT_INTERVAL: Duration = Duration::from_millis(100);

/// The result of one watch connection.
enum WatchOutcome<T> {
    /// The wait is over: the condition was met, or it failed. `Ok(None)` means that the object was deleted.
    Finished(Result<Option<T>>),
    /// The connection to the manager was lost.
    Disconnected(Error),
}

/// Watches over one connection until the wait is over or the connection is lost. Each update clears `lost_at`, the start of
/// the current outage.
async fn watch_once<T: serde::de::DeserializeOwned>(
    client: &Client,
    path: &str,
    evaluate: &impl Fn(&T) -> WaitState,
    lost_at: &mut Option<tokio::time::Instant>,
) -> WatchOutcome<T> {
    let broken = |error: Error| {
        if error.kind == Kind::Unreachable { WatchOutcome::Disconnected(error) } else { WatchOutcome::Finished(Err(error)) }
    };
    let mut lines = match client.lines::<T>(Method::GET, path, None, &[]).await {
        Ok(lines) => lines,
        Err(error) => return broken(error),
    };
    let mut unheard = None;
    loop {
        let next = match unheard.take() {
            Some(error) => match tokio::time::timeout(BLOCKED_GRACE, lines.next()).await {
                Ok(next) => next,
                Err(_) => return WatchOutcome::Finished(Err(error)),
            },
            None => lines.next().await,
        };
        let view = match next.transpose() {
            Ok(Some(view)) => view,
            Ok(None) => return WatchOutcome::Finished(Ok(None)),
            Err(error) => return broken(error),
        };
        *lost_at = None;
        match evaluate(&view) {
            WaitState::Reached => return WatchOutcome::Finished(Ok(Some(view))),
            WaitState::Failed(error) => return WatchOutcome::Finished(Err(error)),
            WaitState::Unreachable(error) => unheard = Some(error),
            WaitState::Pending { .. } => {}
        }
    }
}

/// Waits until the servers have applied the latest change to their DNS names and routes, so that the next command can rely on it.
/// A slow server only causes a note, because the change itself has succeeded.
pub async fn wait_for_routes(client: &Client) {
    match client.get::<PropagationStatus>(path::APPLIED).await {
        Ok(PropagationStatus { behind }) if behind.is_empty() => {}
        Ok(PropagationStatus { behind }) => {
            let names: Vec<&str> = behind.iter().map(Name::as_str).collect();
            crate::output::message::note(&format!("  {} has not updated its DNS names and ports yet", names.join(", ")));
        }
        Err(error) => {
            crate::output::message::note(&format!("  cannot check whether DNS names and ports are up to date: {error}"))
        }
    }
}

fn interrupted_error(name: &str) -> Error {
    Error::new(Kind::Interrupted, format!("no longer waiting for {name}; the change itself goes on"))
        .hint(format!("see: roost why {name}"))
}

/// How long a wait lasts before its status is printed, when standard error is not a terminal.
const STATUS_NOTICE_DELAY: Duration = Duration::from_secs(10);

/// Prints the status in `last` once, after [`STATUS_NOTICE_DELAY`], if standard error is not a terminal. Never returns.
pub async fn print_status_once(name: &str, last: &std::cell::RefCell<String>) -> std::convert::Infallible {
    tokio::time::sleep(STATUS_NOTICE_DELAY).await;
    if !std::io::stderr().is_terminal() && !last.borrow().is_empty() {
        crate::output::message::note(&format!("  waiting for {name}: {}", last.borrow()));
    }
    std::future::pending().await
}

/// Builds the error for a wait that timed out, with the last status as a detail.
fn timeout_error(name: &str, timeout: Duration, last: String) -> Error {
    let error = Error::not_placed(format!(
        "{name} has not reached the requested state after {} s; the change itself goes on",
        timeout.as_secs()
    ));
    let error = if last.is_empty() { error } else { error.detail(format!("so far: {last}")) };
    error.hint(format!("see: roost why {name}"))
}

/// Evaluates whether a job has completed the requested change.
pub fn job_state(view: &JobView, change: JobChange) -> WaitState {
    WaitState::of(Goal::Job(view, change))
}

/// Returns the progress of a change to a job, without judging whether it has ended.
pub fn job_progress(view: &JobView) -> WaitState {
    let (done, message) = view.progress();
    WaitState::Pending { done, total: view.wanted(), message }
}

/// Evaluates whether a container has started successfully: it is running and healthy, or has exited with code 0.
pub fn running_state(view: &ContainerView) -> WaitState {
    WaitState::of(Goal::Healthy(view))
}

/// Evaluates whether a container has started, even if it has exited since.
pub fn started_state(view: &ContainerView) -> WaitState {
    WaitState::of(Goal::Started(view))
}

/// The maximum time to wait for a running container to become healthy. Waiting briefly lets the user's next request to the
/// container succeed.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(10);

/// Waits up to [`HEALTH_TIMEOUT`] for a running container to become healthy. If it does not, prints a note instead of failing,
/// because the user only asked to start it.
pub async fn wait_for_health(client: &Client, view: Option<&ContainerView>) -> Result<()> {
    let Some(view) = view.filter(|view| view.phase == Some(Phase::Running) && view.health != Some(Health::Healthy)) else {
        return Ok(());
    };
    let path = format!("{}/{}?watch=true", path::CONTAINERS, path::segment(&view.name));
    match wait_until(client, WaitOptions { name: &view.name, path: &path, timeout: HEALTH_TIMEOUT }, running_state).await {
        Err(error) if error.kind == Kind::Interrupted => Err(error),
        Err(error) => {
            crate::output::message::note(&format!("{} runs, and is not healthy yet: {}", view.name, error.message));
            Ok(())
        }
        Ok(_) => Ok(()),
    }
}

/// Evaluates whether a container has stopped.
pub fn stopped_state(view: &ContainerView) -> WaitState {
    match view.phase {
        Some(Phase::Exited | Phase::Failed) => WaitState::Reached,
        None if view.state == InstanceState::Stopped => WaitState::Reached,
        _ => WaitState::Pending { done: 0, total: 1, message: view.state.to_string() },
    }
}
