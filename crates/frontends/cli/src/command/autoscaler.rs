//! `roost autoscale`: manages the rules that set a job's number of instances from its load.

use crate::{
    output::{self, Column, ListArgs, column, message, or_dash, wide},
    parser::flags::DryRunArgs,
    resource::{self, DeleteArgs, ResourceRef, ShowArgs},
};
use api::{
    Error, Name, Percent, Result, Span,
    resource::{
        Autoscaler, Kind, Spec,
        autoscaler::{AutoscalerView, MetricLoad, STATUS_PATH},
    },
};
use clap::{Args, Subcommand};
use std::{str::FromStr, time::Duration};
use wire::client::Client;

/// How often `list --watch` reads the status. The load is not stored, so there are no changes to follow.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Subcommand)]
pub enum Command {
    /// Let a job's number of instances follow its load
    ///
    /// The target that needs the most instances wins. Without a target, the rule aims at 70% CPU.
    ///
    /// Example: roost autoscale add web --min 2 --max 20 --cpu 50%
    #[command(alias = "create")]
    Add {
        /// Name of the job
        job: Name,
        /// The most instances that the job may have
        #[arg(long, value_name = "N")]
        max: u32,
        #[command(flatten)]
        settings: Settings,
    },
    /// Change a job's rule
    ///
    /// The value none removes a target or --zero-after.
    ///
    /// Example: roost autoscale set web --max 40 --requests 200 --cpu none
    Set {
        /// Name of the job
        job: Name,
        /// The most instances that the job may have
        #[arg(long, value_name = "N")]
        max: Option<u32>,
        #[command(flatten)]
        settings: Settings,
    },
    /// List the rules, with the load of their jobs
    ///
    /// Example: roost autoscale list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show a job's rule, and the reason for its number of instances
    ///
    /// Example: roost autoscale show web
    Show(ShowArgs),
    /// Delete the rules of jobs
    ///
    /// A job keeps its number of instances. A sleeping job gets its minimum.
    ///
    /// Example: roost autoscale delete web
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

/// The flags that `autoscale add` and `autoscale set` share.
#[derive(Args)]
pub struct Settings {
    /// The fewest instances that the job may have; 0 needs --zero-after (default: 1)
    #[arg(long, value_name = "N")]
    min: Option<u32>,
    /// Target CPU use, as a share of an instance's CPU limit, or of one core if it has none
    #[arg(long, value_name = "PERCENT")]
    cpu: Option<OrNone<Percent>>,
    /// Target memory use, as a share of an instance's memory limit
    #[arg(long, value_name = "PERCENT")]
    memory: Option<OrNone<Percent>>,
    /// Target number of established connections for each instance
    #[arg(long, value_name = "N")]
    connections: Option<OrNone<Amount>>,
    /// Target requests per second for each instance, counted at the job's load balancers and sites
    #[arg(long, value_name = "N")]
    requests: Option<OrNone<Amount>>,
    /// How long a new instance is healthy before its CPU and memory use count in full (default: 30s)
    #[arg(long, value_name = "DURATION")]
    warmup: Option<Span>,
    /// How long the load must stay low before instances are removed (default: 5m)
    #[arg(long, value_name = "DURATION")]
    down_after: Option<Span>,
    /// Remove all instances after this long without a request; the next request starts the job again
    #[arg(long, value_name = "DURATION")]
    zero_after: Option<OrNone<Span>>,
    #[command(flatten)]
    change: DryRunArgs,
}

/// The value of a flag that also accepts `none`.
#[derive(Clone, Copy)]
struct OrNone<T>(Option<T>);

impl<T: FromStr> FromStr for OrNone<T> {
    type Err = T::Err;

    fn from_str(text: &str) -> Result<Self, T::Err> {
        if text == "none" { Ok(Self(None)) } else { text.parse().map(|value| Self(Some(value))) }
    }
}

/// A number of connections or requests.
#[derive(Clone, Copy)]
struct Amount(u32);

impl FromStr for Amount {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        text.parse().map(Self).map_err(|_| Error::usage(format!("{text:?} is not a target: write a whole number, as in 100")))
    }
}

impl Settings {
    /// Returns a rule with the values of the flags that were given.
    fn applied_to(&self, rule: &Autoscaler) -> Autoscaler {
        let percent = |flag: Option<OrNone<Percent>>, old| flag.map_or(old, |flag| flag.0.map(|percent| percent.0));
        let amount = |flag: Option<OrNone<Amount>>, old| flag.map_or(old, |flag| flag.0.map(|amount| amount.0));
        Autoscaler {
            min: self.min.unwrap_or(rule.min),
            max: rule.max,
            cpu: percent(self.cpu, rule.cpu),
            memory: percent(self.memory, rule.memory),
            connections: amount(self.connections, rule.connections),
            requests: amount(self.requests, rule.requests),
            warmup: self.warmup.unwrap_or(rule.warmup),
            down_after: self.down_after.unwrap_or(rule.down_after),
            zero_after: self.zero_after.map_or(rule.zero_after, |flag| flag.0),
            basis: rule.basis,
            down_pace: rule.down_pace,
        }
    }

    fn is_empty(&self) -> bool {
        let percents = self.cpu.or(self.memory).is_none();
        let amounts = self.connections.or(self.requests).is_none();
        percents && amounts && self.min.is_none() && self.warmup.or(self.down_after).is_none() && self.zero_after.is_none()
    }
}

fn spec(view: &AutoscalerView) -> Option<&Autoscaler> {
    match &view.rule.record.spec {
        Spec::Autoscaler(rule) => Some(rule),
        _ => None,
    }
}

fn load(view: &AutoscalerView) -> String {
    let describe = |load: &MetricLoad| format!("{} {}{}", load.metric.as_str(), load.current, load.metric.unit());
    let all: Vec<String> = view.status.load.iter().map(describe).collect();
    if all.is_empty() { "-".to_owned() } else { all.join(", ") }
}

const COLUMNS: &[Column<AutoscalerView>] = &[
    column("NAME", |view| view.rule.record.name.to_string()),
    column("MIN", |view| or_dash(spec(view).map(|rule| rule.min))),
    column("MAX", |view| or_dash(spec(view).map(|rule| rule.max))),
    column("READY", |view| format!("{}/{}", view.status.ready, view.status.count)),
    column("TARGET", |view| or_dash(spec(view).map(Autoscaler::describe_targets).filter(|text| !text.is_empty()))),
    column("LOAD", load),
    column("STATE", |view| view.status.state.as_str().to_owned()),
    wide("REASON", |view| view.status.message.clone()),
];

/// Runs a `roost autoscale` subcommand.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Add { job, max, settings } => {
            let rule = settings.applied_to(&Autoscaler::new(1, max));
            let code = resource::add(client, ResourceRef { kind: Kind::Autoscaler, name: &job }, &rule, &settings.change).await?;
            report(client, &job, &settings.change).await.map(|()| code)
        }
        Command::Set { job, max, settings } => set(client, &job, max, &settings).await,
        Command::List(args) => list(client, &args).await,
        Command::Show(args) => show(client, &args).await,
        Command::Delete(args) => resource::delete(client, Kind::Autoscaler, &args).await,
    }
}

async fn set(client: &Client, job: &Name, max: Option<u32>, settings: &Settings) -> Result<u8> {
    if max.is_none() && settings.is_empty() {
        return Err(Error::usage("no setting is given").hint(format!("for example: roost autoscale set {job} --max 10")));
    }
    let edit = |rule: &mut Autoscaler| {
        *rule = Autoscaler { max: max.unwrap_or(rule.max), ..settings.applied_to(rule) };
        Ok(())
    };
    let code = resource::edit(client, ResourceRef { kind: Kind::Autoscaler, name: job }, edit, &settings.change).await?;
    report(client, job, &settings.change).await.map(|()| code)
}

/// Prints the rule that the manager has stored, which may have the default target.
async fn report(client: &Client, job: &Name, change: &DryRunArgs) -> Result<()> {
    if change.dry_run {
        return Ok(());
    }
    let (_, rule) = resource::get::<Autoscaler>(client, Kind::Autoscaler, job).await?;
    let targets = if rule.targets().is_empty() { String::new() } else { format!(", aiming at {}", rule.describe_targets()) };
    let sleep = if rule.zero_after.is_some() { ", and sleeps when it is idle" } else { "" };
    message::done(&format!("job {job} scales from {} to {} instances{targets}{sleep}", rule.min, rule.max));
    Ok(())
}

async fn list(client: &Client, args: &ListArgs) -> Result<u8> {
    let mut shown = None;
    loop {
        let views: Vec<AutoscalerView> = client.get(STATUS_PATH).await?;
        if !args.watch {
            return output::list(views, COLUMNS, args).map(|()| 0);
        }
        if shown.as_ref() != Some(&views) {
            output::list(views.clone(), COLUMNS, args)?;
            output::print("\n")?;
            shown = Some(views);
        }
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

async fn show(client: &Client, args: &ShowArgs) -> Result<u8> {
    let views: Vec<AutoscalerView> = client.get(STATUS_PATH).await?;
    match views.into_iter().find(|view| view.rule.record.name == args.name) {
        Some(view) => output::print_object(view, &[], args.output).map(|()| 0),
        // The manager words the error, with similar names.
        None => resource::show(client, Kind::Autoscaler, args).await,
    }
}
