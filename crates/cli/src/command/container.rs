//! The verbs of a container's life, once it is made.

use crate::{
    docker::idle::{OfRm, Unneeded},
    flags::{ChangeArgs, TryArgs},
    progress::{self, Awaited, Standing},
    say,
    several::Several,
};
use api::{
    Error, Kind, Name, Result, Span, path,
    report::Phase,
    view::{Changed, ContainerView},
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
    /// [server:]name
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
    /// [server:]name
    #[arg(required = true)]
    pub targets: Vec<String>,
    /// Time it may take until it is killed; its own when absent
    #[arg(short = 't', long, value_name = "DURATION")]
    pub time: Option<Span>,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// What `power` does.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    Start,
    /// Start, without waiting for checks: somebody wants to see the output.
    Begin,
    Stop,
    Restart,
    Freeze,
    Unfreeze,
}

impl Verb {
    const fn word(self) -> &'static str {
        match self {
            Self::Start | Self::Begin => "start",
            Self::Stop => "stop",
            Self::Restart => "restart",
            Self::Freeze => "freeze",
            Self::Unfreeze => "unfreeze",
        }
    }

    /// Has the order come true, for a container that was like `before`? A container that stays in another state has ended, or somebody has
    /// given it another order. Its server may only be slow: that is known when it has said nothing more for a moment.
    fn judge(self, before: &ContainerView, view: &ContainerView) -> Standing {
        match self.reached(before, view) {
            Standing::Under { .. } if matches!(view.phase, Some(Phase::Running | Phase::Frozen | Phase::Exited)) => {
                let error = format!("container {} is {}: it was told something else, or ended, meanwhile", view.name, view.state);
                Standing::Unheard(Error::conflict(error).hint("see: roost events"))
            }
            standing => standing,
        }
    }

    fn reached(self, before: &ContainerView, view: &ContainerView) -> Standing {
        match self {
            _ if view.is_unheard() => progress::later(view),
            // What its server said before it was told to start says nothing of this run.
            Self::Start | Self::Begin if view.phase == Some(Phase::Exited) && view.started == before.started => {
                waiting("starting")
            }
            Self::Start | Self::Begin
                if view.phase == Some(Phase::Failed) && view.started.is_some() && view.started == before.started =>
            {
                waiting("starting")
            }
            Self::Unfreeze => progress::up(view),
            Self::Restart if view.started == before.started && before.started.is_some() => waiting("restarting"),
            // It was held still as soon as it had started.
            Self::Start | Self::Begin | Self::Restart if view.phase == Some(Phase::Frozen) && view.started != before.started => {
                Standing::True
            }
            // A program may be quick: it was started all the same.
            Self::Start | Self::Begin | Self::Restart => progress::begun(view),
            Self::Stop => progress::stopped(view),
            Self::Freeze if view.phase == Some(Phase::Frozen) => Standing::True,
            // It ended while it was asked for.
            Self::Freeze if matches!(view.phase, Some(Phase::Exited | Phase::Failed)) => {
                let error = Error::conflict(format!("container {} does not run", view.name));
                Standing::Never(error.hint(format!("start it: roost start {}", view.name)))
            }
            Self::Freeze => waiting("freezing"),
        }
    }
}

/// Where one of them is, as requests name it.
fn one(target: &str) -> String {
    format!("{}/{}", path::CONTAINERS, path::segment(target))
}

/// `roost stop` and `roost restart`.
pub async fn stop(client: &Client, args: StopArgs, verb: Verb) -> Result<u8> {
    let query = args.time.map(|time| format!("?grace={}", time.0)).unwrap_or_default();
    order(client, &Order { targets: &args.targets, verb, query: &query }, &args.change).await
}

/// `roost start`, `freeze` and `unfreeze`.
pub async fn power(client: &Client, args: PowerArgs, verb: Verb) -> Result<u8> {
    order(client, &Order { targets: &args.targets, verb, query: "" }, &args.change).await
}

/// What some containers are told.
struct Order<'a> {
    targets: &'a [String],
    verb: Verb,
    query: &'a str,
}

/// All are told before the first is waited for, so that they take no longer than the slowest.
async fn order(client: &Client, order: &Order<'_>, change: &ChangeArgs) -> Result<u8> {
    let Order { targets, verb, query } = *order;
    let (mut all, mut told) = (Several::default(), Vec::new());
    for target in targets {
        let order = format!("{}/{}{query}", one(target), verb.word());
        if change.dry_run {
            all.done(super::try_out(client, super::To::post(&order), &()).await)?;
        } else if let Some(Some(before)) = all.one(tell(client, target, &order).await)? {
            told.push((target, before));
        }
    }
    if change.detach || told.is_empty() {
        return Ok(all.code());
    }
    for (target, before) in told {
        let watch = format!("{}?watch=true", one(target));
        let judge = |view: &ContainerView| verb.judge(&before, view);
        let reached = all.one(
            progress::follow(client, Awaited { name: target, path: &watch, timeout: change.timeout.duration() }, judge).await,
        )?;
        if let (Some((view, _)), Verb::Start | Verb::Restart) = (reached, verb) {
            progress::healthy(client, view.as_ref()).await?;
        }
    }
    progress::settled(client).await;
    Ok(all.code())
}

/// Asks for it; the container as it was, unless there is nothing to wait for.
async fn tell(client: &Client, target: &str, order: &str) -> Result<Option<ContainerView>> {
    let before: ContainerView = client.get(&one(target)).await?;
    let changed: Changed = client.send(Method::POST, order, &()).await?;
    Ok(Some(before).filter(|_| !changed.unchanged))
}

/// Not true yet, for this reason.
pub(super) fn waiting(word: &str) -> Standing {
    Standing::Under { done: 0, of: 1, word: word.to_owned() }
}

/// Send a signal to the main process of containers
///
/// Example: roost kill -s TERM web/3
#[derive(Args)]
pub struct KillArgs {
    /// [server:]name, or job/number
    #[arg(required = true)]
    pub targets: Vec<String>,
    /// By name or number: TERM, SIGTERM, 15; SIGKILL when absent
    #[arg(short, long, value_name = "SIGNAL", default_value = "KILL", value_parser = signal, hide_default_value = true)]
    pub signal: i32,
    #[command(flatten)]
    pub change: TryArgs,
}

fn signal(text: &str) -> std::result::Result<i32, String> {
    base::signals::number(text).ok_or_else(|| format!("{text:?} is not a signal: use a name, as in SIGTERM, or 1 to 64"))
}

/// `roost kill`.
pub async fn kill(client: &Client, args: KillArgs) -> Result<u8> {
    let mut all = Several::default();
    for target in &args.targets {
        all.done(kill_one(client, target, &args).await)?;
    }
    Ok(all.code())
}

async fn kill_one(client: &Client, target: &str, args: &KillArgs) -> Result<u8> {
    if args.change.dry_run {
        let view: ContainerView = client.get(&one(target)).await?;
        return super::would(&format!("send signal {} to container {}", args.signal, view.name));
    }
    let before = if args.signal == KILL { client.get::<ContainerView>(&one(target)).await.ok() } else { None };
    client.send::<(), ()>(Method::POST, &format!("{}/kill?signal={}", one(target), args.signal), &()).await?;
    let Some(pid) = before.and_then(|view| view.pid) else { return Ok(0) };
    // The next command may rely on it: `roost kill c1 && roost rm c1`.
    let ended = |view: &ContainerView| {
        if view.pid == Some(pid) { waiting("ending") } else { Standing::True }
    };
    let watch = format!("{}?watch=true", one(target));
    match progress::follow(client, Awaited { name: target, path: &watch, timeout: ENDED }, ended).await {
        Err(error) if error.kind == Kind::Interrupted => Err(error),
        _ => Ok(0),
    }
}

/// The signal that nothing survives.
const KILL: i32 = 9;
/// Longest wait for what was killed to be seen ended.
const ENDED: Duration = Duration::from_secs(10);

/// Remove containers and their files
///
/// Example: roost rm -f c1
#[derive(Args)]
pub struct RemoveArgs {
    /// [server:]name
    #[arg(required = true)]
    pub targets: Vec<String>,
    /// Also when it runs
    #[arg(short, long)]
    pub force: bool,
    /// With its volumes that have no name, which go with it anyway
    #[arg(short, long)]
    pub volumes: bool,
    #[command(flatten)]
    pub change: ChangeArgs,
    #[command(flatten)]
    pub unneeded: Unneeded<OfRm>,
}

/// `roost rm`. As with `stop`, all are told first.
pub async fn remove(client: &Client, args: RemoveArgs) -> Result<u8> {
    args.unneeded.say()?;
    let (mut all, mut told) = (Several::default(), Vec::new());
    for target in &args.targets {
        let order = format!("{}?force={}", one(target), args.force);
        if args.change.dry_run {
            all.done(super::try_out(client, super::To::delete(&order), &()).await)?;
            continue;
        }
        let asked = async {
            let view: ContainerView = client.get(&one(target)).await?;
            client.send::<(), Changed>(Method::DELETE, &order, &()).await.inspect(say::warnings).map(|_| view)
        };
        match asked.await {
            // It is as wished, which scripts that begin anew rely on.
            Err(error) if args.force && error.kind == Kind::NotFound => say::note(&error.message),
            asked => told.extend(all.one(asked)?),
        }
    }
    if args.change.detach || told.is_empty() {
        return Ok(all.code());
    }
    for view in told {
        all.one(gone(client, &view, args.change.timeout.duration()).await)?;
    }
    progress::settled(client).await;
    Ok(all.code())
}

/// Waits until a container that is being removed is no more, and its name free.
pub async fn gone(client: &Client, view: &ContainerView, timeout: std::time::Duration) -> Result<()> {
    let judge = |all: &Vec<ContainerView>| {
        if all.iter().any(|other| other.id == view.id && view.id.is_some()) { waiting("removing") } else { Standing::True }
    };
    let all = format!("{}?watch=true", path::CONTAINERS);
    progress::follow(client, Awaited { name: &view.name, path: &all, timeout }, judge).await.map(drop)
}

/// Rename a container
///
/// Example: roost rename c1 db
#[derive(Args)]
pub struct RenameArgs {
    /// [server:]name
    pub from: String,
    /// New name
    pub to: Name,
    #[command(flatten)]
    pub change: TryArgs,
}

/// `roost rename`.
pub async fn rename(client: &Client, args: RenameArgs) -> Result<u8> {
    let path = format!("{}/{}/rename", path::CONTAINERS, path::segment(&args.from));
    super::change(client, super::To::post(&path), &serde_json::json!({"to": args.to}), args.change.dry_run).await
}
