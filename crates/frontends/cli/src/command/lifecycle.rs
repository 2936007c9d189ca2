//! Lifecycle commands for existing containers: `stop`, `restart`, `freeze`, `unfreeze`, `kill`, `rm` and `rename`.

use crate::{
    client::change::{Route, apply_change, print_planned_action, send_dry_run},
    docker::ignored_flags::{IgnoredFlags, RmFlagSet},
    output::message,
    parser::flags::{ChangeArgs, DryRunArgs, NoTrashArgs},
    progress::{self, WaitOptions, WaitState},
    resource::batch::Batch,
};
use api::{
    Error, Kind, Name, Result, Span, path,
    readiness::{self, Goal},
    report::Phase,
    view::{ChangeSummary, ContainerView},
};
use clap::Args;
use http::Method;
use std::time::Duration;
use wire::client::Client;

/// Suspend all processes of containers, and keep their memory
///
/// Example: roost freeze s2:c1 c2
#[derive(Args)]
pub struct PowerArgs {
    /// The containers, as [server:]name
    #[arg(required = true)]
    pub targets: Vec<String>,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Resume the processes of frozen containers
///
/// Example: roost unfreeze s2:c1 c2
#[derive(Args)]
pub struct UnfreezeArgs {
    #[command(flatten)]
    pub containers: PowerArgs,
}

/// Stop containers and start them again
///
/// Example: roost restart -t 30 s2:c1 c2
#[derive(Args)]
pub struct RestartArgs {
    #[command(flatten)]
    pub containers: StopArgs,
}

/// Stop containers
///
/// Each container gets its stop signal. It is killed if it still runs after its stop timeout, or after -t.
///
/// Example: roost stop -t 30 s2:c1 c2
#[derive(Args)]
pub struct StopArgs {
    /// The containers, as [server:]name
    #[arg(required = true)]
    pub targets: Vec<String>,
    /// Time to wait before killing the container (default: its stop timeout)
    #[arg(short = 't', long, value_name = "DURATION")]
    pub time: Option<Span>,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// A change to a container's run state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Start,
    /// Like `Start`, but does not wait for health checks, because the user wants to see the output.
    StartAttached,
    Stop,
    Restart,
    Freeze,
    Unfreeze,
}

impl Action {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Start | Self::StartAttached => "start",
            Self::Stop => "stop",
            Self::Restart => "restart",
            Self::Freeze => "freeze",
            Self::Unfreeze => "unfreeze",
        }
    }

    /// Returns the progress of this action on a container, by comparing `view` with its state `before` the request. A container
    /// in an unexpected state has exited or received another command, or its server is just slow. The wait therefore fails only
    /// after a short time without updates.
    fn evaluate(self, before: &ContainerView, view: &ContainerView) -> WaitState {
        match self.expected_state_status(before, view) {
            WaitState::Pending { .. } if matches!(view.phase, Some(Phase::Running | Phase::Frozen | Phase::Exited)) => {
                let error =
                    format!("container {} is {}: it received another command, or exited, in the meantime", view.name, view.state);
                WaitState::Unreachable(Error::conflict(error).hint("see: roost events"))
            }
            standing => standing,
        }
    }

    /// Whether this action ended a system container by killing it. `before` is its state before the request.
    fn had_to_kill(self, before: &ContainerView, view: &ContainerView) -> bool {
        matches!(self, Self::Stop | Self::Restart) && before.exit_code.is_none() && view.was_killed
    }

    fn expected_state_status(self, before: &ContainerView, view: &ContainerView) -> WaitState {
        match self {
            _ if view.is_server_lost() => WaitState::Unreachable(readiness::server_unreachable(view)),
            // A report from before the start request describes the previous run, so keep waiting.
            Self::Start | Self::StartAttached if view.phase == Some(Phase::Exited) && view.started == before.started => {
                in_progress("starting")
            }
            Self::Start | Self::StartAttached
                if view.phase == Some(Phase::Failed) && view.started.is_some() && view.started == before.started =>
            {
                in_progress("starting")
            }
            Self::Unfreeze => WaitState::of(Goal::Running(view)),
            Self::Restart if view.started == before.started && before.started.is_some() => in_progress("restarting"),
            // The container was frozen right after it started.
            Self::Start | Self::StartAttached | Self::Restart
                if view.phase == Some(Phase::Frozen) && view.started != before.started =>
            {
                WaitState::Reached
            }
            // A program that exits immediately still counts as started.
            Self::Start | Self::StartAttached | Self::Restart => progress::started_state(view),
            Self::Stop => progress::stopped_state(view),
            Self::Freeze if view.phase == Some(Phase::Frozen) => WaitState::Reached,
            // The container exited while the freeze was pending.
            Self::Freeze if matches!(view.phase, Some(Phase::Exited | Phase::Failed)) => {
                let error = Error::conflict(format!("container {} does not run", view.name));
                WaitState::Failed(error.hint(format!("start it: roost start {}", view.name)))
            }
            Self::Freeze => in_progress("freezing"),
        }
    }
}

fn container_path(target: &str) -> String {
    format!("{}/{}", path::CONTAINERS, path::segment(target))
}

/// Runs `roost stop` or `roost restart`.
pub async fn stop(client: &Client, args: StopArgs, verb: Action) -> Result<u8> {
    let query = args.time.map(|time| format!("?grace={}", time.0)).unwrap_or_default();
    apply_action(client, &BatchAction { targets: &args.targets, verb, query: &query }, &args.change).await
}

/// Runs `roost start`, `roost freeze` or `roost unfreeze`.
pub async fn power(client: &Client, args: PowerArgs, verb: Action) -> Result<u8> {
    apply_action(client, &BatchAction { targets: &args.targets, verb, query: "" }, &args.change).await
}

/// An action to apply to several containers.
struct BatchAction<'a> {
    targets: &'a [String],
    verb: Action,
    query: &'a str,
}

/// Applies an action to several containers. Sends all requests before waiting for any, so the total time is that of the slowest
/// container.
async fn apply_action(client: &Client, order: &BatchAction<'_>, change: &ChangeArgs) -> Result<u8> {
    let BatchAction { targets, verb, query } = *order;
    let (mut all, mut told) = (Batch::default(), Vec::new());
    for target in targets {
        let order = format!("{}/{}{query}", container_path(target), verb.as_str());
        if change.dry_run {
            all.record_code(send_dry_run(client, Route::post(&order), &()).await)?;
        } else if let Some(Some(before)) = all.record(send_action(client, target, verb, &order).await)? {
            told.push((target, before));
        }
    }
    if change.detach || told.is_empty() {
        return Ok(all.exit_code());
    }
    for (target, before) in told {
        let watch = format!("{}?watch=true", container_path(target));
        let judge = |view: &ContainerView| verb.evaluate(&before, view);
        let reached = all.record(
            progress::wait_until(client, WaitOptions { name: target, path: &watch, timeout: change.timeout.duration() }, judge)
                .await,
        )?;
        if let Some((Some(view), _)) = &reached
            && verb.had_to_kill(&before, view)
        {
            message::note(&format!("warning: {target} was killed, because it did not shut down in time; -t gives it longer"));
        }
        if let (Some((view, _)), Action::Start | Action::Restart) = (reached, verb) {
            progress::wait_for_health(client, view.as_ref()).await?;
        }
    }
    progress::wait_for_routes(client).await;
    Ok(all.exit_code())
}

/// Posts the action for one container to the API path `order`. Returns the container's previous state, or `None` if nothing
/// changed and there is nothing to wait for.
async fn send_action(client: &Client, target: &str, verb: Action, order: &str) -> Result<Option<ContainerView>> {
    let before: ContainerView = client.get(&container_path(target)).await?;
    let changed: ChangeSummary = client.send(Method::POST, order, &()).await?;
    let is_unfinished = matches!(verb, Action::Stop) && before.phase == Some(Phase::Stopping);
    Ok(Some(before).filter(|_| !changed.unchanged || is_unfinished))
}

/// Returns an in-progress status with `word` as its label.
pub(super) fn in_progress(word: &str) -> WaitState {
    WaitState::Pending { done: 0, total: 1, message: word.to_owned() }
}

/// Send a signal to the main process of containers
///
/// Example: roost kill -s TERM web/3
#[derive(Args)]
pub struct KillArgs {
    /// The containers, as [server:]name or job/number
    #[arg(required = true)]
    pub targets: Vec<String>,
    /// Signal name or number, such as TERM, SIGTERM or 15 (default: SIGKILL)
    #[arg(short, long, value_name = "SIGNAL", default_value = "KILL", value_parser = parse_signal, hide_default_value = true)]
    pub signal: i32,
    #[command(flatten)]
    pub change: DryRunArgs,
}

pub(super) fn parse_signal(text: &str) -> std::result::Result<i32, String> {
    base::signals::number(text).ok_or_else(|| format!("{text:?} is not a signal: use a name, as in SIGTERM, or 1 to 64"))
}

/// Runs `roost kill`.
pub async fn kill(client: &Client, args: KillArgs) -> Result<u8> {
    let mut all = Batch::default();
    for target in &args.targets {
        all.record_code(kill_one(client, target, &args).await)?;
    }
    Ok(all.exit_code())
}

async fn kill_one(client: &Client, target: &str, args: &KillArgs) -> Result<u8> {
    if args.change.dry_run {
        let view: ContainerView = client.get(&container_path(target)).await?;
        return print_planned_action(&format!("send signal {} to container {}", args.signal, view.name));
    }
    let before = if args.signal == SIGKILL { client.get::<ContainerView>(&container_path(target)).await.ok() } else { None };
    client.send::<(), ()>(Method::POST, &format!("{}/kill?signal={}", container_path(target), args.signal), &()).await?;
    let Some(pid) = before.and_then(|view| view.pid) else { return Ok(0) };
    // Wait for the exit, because the next command may rely on it: `roost kill c1 && roost rm c1`.
    let ended = |view: &ContainerView| {
        if view.pid == Some(pid) { in_progress("ending") } else { WaitState::Reached }
    };
    let watch = format!("{}?watch=true", container_path(target));
    match progress::wait_until(client, WaitOptions { name: target, path: &watch, timeout: KILL_TIMEOUT }, ended).await {
        Err(error) if error.kind == Kind::Interrupted => Err(error),
        _ => Ok(0),
    }
}

const SIGKILL: i32 = 9;
/// The maximum time to wait for a killed container to be reported as exited.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// Remove containers and their files
///
/// The files go to the trash, from which `roost trash restore` brings the container back.
///
/// Example: roost rm -f c1
#[derive(Args)]
pub struct RemoveArgs {
    /// The containers, as [server:]name
    #[arg(required = true)]
    pub targets: Vec<String>,
    /// Remove the container even if it is running
    #[arg(short, long)]
    pub force: bool,
    /// Accepted for Docker compatibility; anonymous volumes are always removed with the container
    #[arg(short, long)]
    pub volumes: bool,
    #[command(flatten)]
    pub change: ChangeArgs,
    #[command(flatten)]
    pub unneeded: IgnoredFlags<RmFlagSet>,
    #[command(flatten)]
    pub trash: NoTrashArgs,
}

/// Runs `roost rm`. Like `stop`, it sends all requests before waiting for any.
pub async fn remove(client: &Client, args: RemoveArgs) -> Result<u8> {
    args.unneeded.report()?;
    let (mut all, mut told) = (Batch::default(), Vec::new());
    for target in &args.targets {
        let order = format!("{}?force={}", container_path(target), args.force);
        if args.change.dry_run {
            all.record_code(send_dry_run(client, Route::delete(&order), &()).await)?;
            continue;
        }
        let asked = async {
            let view: ContainerView = client.get(&container_path(target)).await?;
            client.send::<(), ChangeSummary>(Method::DELETE, &order, &()).await.inspect(message::warnings).map(|_| view)
        };
        match asked.await {
            // With --force, a missing container is not an error. Scripts that clean up before they start rely on this.
            Err(error) if args.force && error.kind == Kind::NotFound => message::note(&error.message),
            asked => told.extend(all.record(asked)?),
        }
    }
    if args.change.detach || told.is_empty() {
        return Ok(all.exit_code());
    }
    for view in told {
        all.record(wait_until_removed(client, &view, args.change.timeout.duration()).await)?;
    }
    progress::wait_for_routes(client).await;
    Ok(all.exit_code())
}

/// Waits until a container has been removed and its name is free.
pub async fn wait_until_removed(client: &Client, view: &ContainerView, timeout: std::time::Duration) -> Result<()> {
    let judge = |all: &Vec<ContainerView>| {
        if all.iter().any(|other| other.id == view.id && view.id.is_some()) {
            in_progress("removing")
        } else {
            WaitState::Reached
        }
    };
    let all = format!("{}&watch=true", crate::container_list::of([&view.name]));
    progress::wait_until(client, WaitOptions { name: &view.name, path: &all, timeout }, judge).await.map(drop)
}

/// Rename a container
///
/// Example: roost rename c1 db
#[derive(Args)]
pub struct RenameArgs {
    /// The container, as [server:]name
    pub from: String,
    /// New name
    pub to: Name,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Runs `roost rename`.
pub async fn rename(client: &Client, args: RenameArgs) -> Result<u8> {
    let path = format!("{}/{}/rename", path::CONTAINERS, path::segment(&args.from));
    apply_change(client, Route::post(&path), &serde_json::json!({"to": args.to}), args.change.dry_run).await
}
