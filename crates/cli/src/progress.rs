//! Waiting until a change is true, with progress on standard error.

use api::{
    Error, Kind, Name, Result,
    image::ImageProgress,
    path,
    plan::{Rollout, RolloutState, Waiting, Wanted},
    report::{Health, Phase},
    view::InstanceState,
    view::{ContainerView, JobView, Settled},
};
use base::supervise::Scope;
use futures_util::{Stream, StreamExt as _};
use http::Method;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use std::{io::IsTerminal as _, time::Duration};
use wire::client::Client;

/// Where a watched thing stands.
pub enum Standing {
    /// Not there yet; how many of how many, and a word.
    Under { done: u32, of: u32, word: String },
    /// True.
    True,
    /// It will not become true.
    Never(Error),
    /// Nobody hears how it stands. When that stays so, the error says it.
    Unheard(Error),
}

/// A server that is busy is silent for a moment, too.
const UNHEARD: Duration = Duration::from_secs(5);

/// What takes less shows no progress: a line that comes and goes at once only flickers.
const BRIEF: Duration = Duration::from_millis(300);

/// A progress line, shown only on a terminal, and only of what takes a while.
pub struct Line {
    bar: ProgressBar,
    started: std::time::Instant,
    shown: Scope,
}

impl Line {
    /// Begins one.
    pub fn new(name: &str) -> Self {
        let line = Self::hidden(name);
        let later = line.bar.clone();
        line.shown.job(async move {
            tokio::time::sleep(BRIEF).await;
            later.set_draw_target(ProgressDrawTarget::stderr());
            later.tick();
        });
        line
    }

    /// One that nobody sees, for those who want no more than what is said above it.
    pub fn hidden(name: &str) -> Self {
        let bar = ProgressBar::with_draw_target(Some(1), ProgressDrawTarget::hidden());
        let style = ProgressStyle::with_template("{prefix}   {msg} {bar:30.green/dim} {elapsed}");
        if let Ok(style) = style {
            bar.set_style(style.progress_chars("━━─"));
        }
        bar.set_prefix(name.to_owned());
        Self { bar, started: base::env::instant(), shown: Scope::new() }
    }

    /// Shows where it stands.
    pub fn set(&self, done: u64, of: u64, word: &str) {
        self.bar.set_length(of.max(1));
        self.bar.set_position(done);
        self.bar.set_message(word.to_owned());
    }

    /// Says something above it.
    pub fn note(&self, line: &str) {
        self.bar.suspend(|| crate::say::note(line));
    }

    /// Ends it, and says how long it took.
    pub fn end(&self) -> Duration {
        self.shown.stop();
        self.bar.finish_and_clear();
        self.started.elapsed()
    }
}

/// Of waiting that is over sooner nothing is said.
const SOON_OVER: Duration = Duration::from_secs(1);

/// The next line of progress. When it is long in coming, people without a terminal are told what is waited for, as others are shown it.
pub async fn heard<S>(lines: &mut S, waiting: &mut Option<String>) -> Option<Result<ImageProgress>>
where
    S: Stream<Item = Result<ImageProgress>> + Unpin,
{
    let next = match waiting.take().filter(|_| !std::io::stderr().is_terminal()) {
        Some(message) => match tokio::time::timeout(SOON_OVER, lines.next()).await {
            Ok(next) => next,
            Err(_) => {
                crate::say::note(&message);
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

/// What is waited for.
#[derive(Clone, Copy)]
pub struct Awaited<'a> {
    /// For people.
    pub name: &'a str,
    /// Where it is watched.
    pub path: &'a str,
    /// No longer than this.
    pub timeout: Duration,
}

/// Follows something until it is true, will not be, or the time is over. Ctrl-C ends the watching, not the change.
pub async fn follow<T>(
    client: &Client,
    Awaited { name, path, timeout }: Awaited<'_>,
    judge: impl Fn(&T) -> Standing,
) -> Result<(Option<T>, Duration)>
where
    T: serde::de::DeserializeOwned,
{
    let line = Line::new(name);
    let last = std::cell::RefCell::new(String::new());
    let shown = |view: &T| {
        let standing = judge(view);
        if let Standing::Under { done, of, word } = &standing {
            line.set((*done).into(), (*of).into(), word);
            last.replace(word.clone());
        }
        standing
    };
    let watched = async {
        let heard = std::cell::Cell::new(base::env::timer());
        loop {
            match watch_once(client, path, &shown, &heard).await {
                // The manager is being started again, and goes on where it was.
                Watched::Broken(_) if heard.get().elapsed() < AWAY => tokio::time::sleep(AGAIN).await,
                Watched::Broken(error) => return Err(error),
                Watched::Over(outcome) => return outcome,
            }
        }
    };
    let outcome = tokio::select! {
        outcome = tokio::time::timeout(timeout, watched) => outcome.unwrap_or_else(|_| Err(late(name, timeout, last.take()))),
        _ = tokio::signal::ctrl_c() => Err(interrupted(name)),
        never = tell(name, &last) => match never {},
    };
    let took = line.end();
    outcome.map(|view| (view, took))
}

/// So long a manager that does not answer may take to be there again.
pub const AWAY: Duration = Duration::from_secs(20);
/// Pause before it is asked again.
pub const AGAIN: Duration = Duration::from_millis(100);

/// How a watch came out.
enum Watched<T> {
    /// It became true, or never will. None: it is gone.
    Over(Result<Option<T>>),
    /// The connection broke.
    Broken(Error),
}

/// Watches until it is over, or until the connection breaks. `heard`: when something came last.
async fn watch_once<T: serde::de::DeserializeOwned>(
    client: &Client,
    path: &str,
    judge: &impl Fn(&T) -> Standing,
    heard: &std::cell::Cell<tokio::time::Instant>,
) -> Watched<T> {
    let broken = |error: Error| if error.kind == Kind::Unreachable { Watched::Broken(error) } else { Watched::Over(Err(error)) };
    let mut lines = match client.lines::<T>(Method::GET, path, None, &[]).await {
        Ok(lines) => lines,
        Err(error) => return broken(error),
    };
    let mut unheard = None;
    loop {
        let next = match unheard.take() {
            Some(error) => match tokio::time::timeout(UNHEARD, lines.next()).await {
                Ok(next) => next,
                Err(_) => return Watched::Over(Err(error)),
            },
            None => lines.next().await,
        };
        let view = match next.transpose() {
            Ok(Some(view)) => view,
            Ok(None) => return Watched::Over(Ok(None)),
            Err(error) => return broken(error),
        };
        heard.set(base::env::timer());
        match judge(&view) {
            Standing::True => return Watched::Over(Ok(Some(view))),
            Standing::Never(error) => return Watched::Over(Err(error)),
            Standing::Unheard(error) => unheard = Some(error),
            Standing::Under { .. } => {}
        }
    }
}

/// Waits until names and routes follow what has become true, so that the next command finds it there. A server that is slow to
/// follow is named; it fails nothing, for the change itself is true.
pub async fn settled(client: &Client) {
    match client.get::<Settled>(path::SETTLED).await {
        Ok(Settled { behind }) if behind.is_empty() => {}
        Ok(Settled { behind }) => {
            let names: Vec<&str> = behind.iter().map(Name::as_str).collect();
            crate::say::note(&format!("  {} has not followed yet with names and ports", names.join(", ")));
        }
        Err(error) => crate::say::note(&format!("  whether names and ports have followed is not known: {error}")),
    }
}

fn interrupted(name: &str) -> Error {
    Error::new(Kind::Interrupted, format!("no longer waiting for {name}; the change itself goes on"))
        .hint(format!("see: roost why {name}"))
}

/// What to say of a change that its server does not hear of now.
pub fn later(view: &ContainerView) -> Standing {
    let server = view.server.as_ref().map_or_else(String::new, |server| format!(" {server}"));
    let error = Error::unreachable(format!("server{server} does not answer: {} changes as soon as it does", view.name));
    Standing::Unheard(error.hint("see: roost server list"))
}

/// When waiting takes so long, people without a terminal are told what for.
const SILENCE: Duration = Duration::from_secs(10);

/// Says once how it stands, where nobody is shown it.
pub async fn tell(name: &str, last: &std::cell::RefCell<String>) -> std::convert::Infallible {
    tokio::time::sleep(SILENCE).await;
    if !std::io::stderr().is_terminal() && !last.borrow().is_empty() {
        crate::say::note(&format!("  waiting for {name}: {}", last.borrow()));
    }
    std::future::pending().await
}

/// It took too long; where it stands is part of why.
fn late(name: &str, timeout: Duration, last: String) -> Error {
    let error =
        Error::not_placed(format!("{name} is not yet as asked for after {} s; the change itself goes on", timeout.as_secs()));
    let error = if last.is_empty() { error } else { error.detail(format!("so far: {last}")) };
    error.hint(format!("see: roost why {name}"))
}

/// What of a job was asked for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Asked {
    /// So many instances, of whatever revision is in force.
    Count,
    /// Its newest revision.
    Revision,
}

/// The revision that runs: the newest, or the one before when its upgrade was taken back.
pub fn in_force(view: &JobView) -> u32 {
    let failed = |rollout: &&Rollout| matches!(rollout.state, RolloutState::RollingBack | RolloutState::RolledBack);
    let rollout = view.rollout.as_ref().filter(|rollout| rollout.to == view.spec.revision);
    rollout.filter(failed).map_or(view.spec.revision, |rollout| rollout.from)
}

/// Is the job as asked for?
pub fn job(view: &JobView, asked: Asked) -> Standing {
    let (count, revision) = (view.spec.count, in_force(view));
    let rollout = view.rollout.as_ref().filter(|rollout| rollout.to == view.spec.revision);
    let state = rollout.map(|rollout| rollout.state);
    if let (Some(rollout), Some(RolloutState::RolledBack), Asked::Revision) = (rollout, state, asked) {
        let why = rollout.message.clone().unwrap_or_else(|| "new instances were not healthy".to_owned());
        return Standing::Never(rolled_back(view, rollout.from, &why));
    }
    if state == Some(RolloutState::RollingBack) {
        return Standing::Under { done: view.running, of: count, word: "rolling back".to_owned() };
    }
    let current = |v: &&ContainerView| v.wanted == Some(Wanted::Run) && v.revision == revision;
    let ready = view.instances.iter().filter(current).filter(|v| serves(v)).count();
    let ready = u32::try_from(ready).unwrap_or(u32::MAX).saturating_add(view.completed);
    // After an upgrade the old instances may still be ending: nothing leads to them any more, so nobody has to wait for them.
    let settled = match state {
        Some(state) => state != RolloutState::Running,
        // Of what has done its work, the instance may be gone.
        None => view.spec.revision == 1 && view.instances.len() <= count as usize,
    };
    if ready == count && settled {
        return Standing::True;
    }
    // While an upgrade is under way, or about to begin, the planner judges.
    let judged = settled || (state.is_none() && view.spec.revision == 1);
    match hopeless(view).filter(|_| judged) {
        Some(error) => Standing::Never(error),
        None => {
            let ready = ready.min(count);
            let watched =
                rollout.is_some_and(|rollout| rollout.state == RolloutState::Running && rollout.healthy_since.is_some());
            let of = if watched { " with the new revision, which are watched for a while" } else { "" };
            Standing::Under { done: ready, of: count, word: format!("{ready}/{count} healthy{of}") }
        }
    }
}

/// Why the job will not become what was asked for: an instance without a place, or one that failed.
fn hopeless(view: &JobView) -> Option<Error> {
    // What comes after something else has its turn, unless that has ended.
    let waiting = view.waiting.iter().filter(|waiting| waiting.after.is_none() || view.stuck);
    let (paused, waiting): (Vec<_>, Vec<_>) = waiting.partition(|waiting| waiting.paused);
    let (name, count) = (&view.spec.name, view.spec.count);
    if let Some(first) = waiting.first() {
        let mut error = Error::not_placed(format!("cannot place {} of {count} instances of {name}", waiting.len()));
        error.details.clone_from(&first.reasons);
        return Some(error.hint(format!("see: roost why {name}/{}", first.slot)));
    }
    let failed = view.instances.iter().find(|v| v.phase == Some(Phase::Failed) && v.wanted == Some(Wanted::Run));
    failed.map(ContainerView::failure).or_else(|| paused.first().map(|first| failing(view, first)))
}

/// An instance has failed and is gone already: the job remembers how.
fn failing(view: &JobView, slot: &Waiting) -> Error {
    let name = &view.spec.name;
    let mut lines = view.last_failure.iter().flat_map(|failure| failure.lines());
    let what = lines.next().map_or_else(|| format!("{name}/{} is unhealthy", slot.slot), str::to_owned);
    let mut error = Error::not_placed(format!("an instance of {name} failed: {what}"));
    error.details = lines.map(|line| format!("  {line}")).collect();
    if !error.details.is_empty() {
        error.details.insert(0, "last lines:".to_owned());
    }
    error.detail("the job stays, and tries again with growing pauses").hint(format!("see: roost why {name}"))
}

fn rolled_back(view: &JobView, from: u32, why: &str) -> Error {
    let name = &view.spec.name;
    let mut error =
        Error::new(Kind::RolledBack, format!("{name} revision {}: {}", view.spec.revision, why.lines().next().unwrap_or(why)));
    error.details = why.lines().skip(1).map(str::to_owned).collect();
    error.details.push(format!("rolled back to revision {from}, {}/{} healthy", view.running, view.spec.count));
    error
}

fn serves(view: &ContainerView) -> bool {
    view.phase == Some(Phase::Running) && view.health == Some(Health::Healthy) && !view.is_unheard()
}

/// Does the container run?
pub fn running(view: &ContainerView) -> Standing {
    match view.outcome() {
        _ if view.is_unheard() => later(view),
        Some(Ok(())) => Standing::True,
        Some(Err(error)) => Standing::Never(error),
        None => Standing::Under { done: 0, of: 1, word: view.message.clone().unwrap_or_else(|| view.state.to_string()) },
    }
}

/// Does the container run, whatever its checks say?
pub fn up(view: &ContainerView) -> Standing {
    let runs = view.phase == Some(Phase::Running) && !view.is_unheard();
    if runs { Standing::True } else { running(view) }
}

/// Has it begun, whatever became of it since?
pub fn begun(view: &ContainerView) -> Standing {
    match view.phase {
        _ if view.is_unheard() => later(view),
        Some(Phase::Running | Phase::Exited | Phase::BackOff) => Standing::True,
        _ => running(view),
    }
}

/// Longest wait for a container that runs to be healthy: who is told of it next should get an answer, if that is a matter of seconds.
const HEALTHY: Duration = Duration::from_secs(10);

/// Waits for the health of a container that runs, for a while. That is not what was asked for, so nothing fails by it.
pub async fn healthy(client: &Client, view: Option<&ContainerView>) -> Result<()> {
    let Some(view) = view.filter(|view| view.phase == Some(Phase::Running) && view.health != Some(Health::Healthy)) else {
        return Ok(());
    };
    let path = format!("{}/{}?watch=true", path::CONTAINERS, path::segment(&view.name));
    match follow(client, Awaited { name: &view.name, path: &path, timeout: HEALTHY }, running).await {
        Err(error) if error.kind == Kind::Interrupted => Err(error),
        Err(error) => {
            crate::say::note(&format!("{} runs, and is not healthy yet: {}", view.name, error.message));
            Ok(())
        }
        Ok(_) => Ok(()),
    }
}

/// Is the container stopped?
pub fn stopped(view: &ContainerView) -> Standing {
    match view.phase {
        Some(Phase::Exited | Phase::Failed) => Standing::True,
        None if view.state == InstanceState::Stopped => Standing::True,
        _ => Standing::Under { done: 0, of: 1, word: view.state.to_string() },
    }
}
