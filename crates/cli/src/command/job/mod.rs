//! `roost job`: creates, lists, scales, upgrades, rolls back and deletes jobs.

mod args;
mod from_container;
mod set;

pub use args::JobCommand;

use crate::{
    client::{
        change::{Route, print_dry_run, send_dry_run},
        operation,
    },
    launch::Launcher,
    output::{self, Column, Format, ListArgs, column, message, or_dash, wide},
    parser::{flags::ChangeArgs, values::PairArg},
    pod_flags::TemplateArgs,
    progress::{self, WaitOptions},
    resource::{self, batch::Batch},
};
use api::{
    Error, Name, Reason, Result,
    operation::OperationView,
    path,
    plan::{RolloutState, Wanted},
    spec::{Limits, PlacementRules, PodTemplate, Restart, Strategy, UpdateRules},
    view::{
        ChangeSummary, ContainerDetail, ContainerView, JobChange, JobCreated, JobRequest, JobView, LaunchRequest, LaunchWorkload,
        RolloutResult, ScaleRequest, UpgradeRequest,
    },
};
use args::{AddArgs, DeleteArgs, RollbackArgs, ScaleArgs, ShowArgs, StartEmptyArgs, StrategyArg, UpgradeArgs};
use http::Method;
use std::collections::BTreeMap;
use wire::client::Client;

/// Returns the image of the job's active revision. After a rolled-back upgrade, that is the previous image.
fn active_image(job: &JobView) -> String {
    let in_force = job.active_revision();
    let past = job.spec.history.iter().rev().find(|past| past.revision == in_force).filter(|_| in_force != job.spec.revision);
    past.map_or(&job.spec.template, |past| &past.template)
        .containers
        .first()
        .map(|c| c.image.name.trim_end_matches(":latest").to_owned())
        .unwrap_or_default()
}

fn state(job: &JobView) -> String {
    match job.rollout.as_ref().map(|rollout| rollout.state) {
        Some(RolloutState::Running) => "upgrading".to_owned(),
        Some(RolloutState::RollingBack) => "rolling back".to_owned(),
        Some(RolloutState::RolledBack) => "rolled back".to_owned(),
        _ if !job.waiting.is_empty() => "waiting".to_owned(),
        _ if job.completed > 0 && job.completed == job.spec.count => "completed".to_owned(),
        _ if job.running + job.completed < job.spec.count => "starting".to_owned(),
        _ if job.completed > 0 => format!("{} of {} completed", job.completed, job.spec.count),
        _ => "running".to_owned(),
    }
}

const COLUMNS: &[Column<JobView>] = &[
    column("NAME", |job| job.spec.name.to_string()),
    column("IMAGE", active_image),
    column("HEALTHY", |job| format!("{}/{}", job.running, job.spec.count)),
    column("STATE", state),
    column("REVISION", |job| job.active_revision().to_string()),
    wide("STRATEGY", |job| format!("{:?}", job.spec.placement.strategy).to_lowercase()),
    wide("GROUP", |job| or_dash(job.spec.placement.group.as_ref())),
    wide("PER-SERVER", |job| or_dash(job.spec.placement.per_server)),
    wide("FOLLOW", |job| or_dash(job.spec.follow.as_ref().map(|follow| follow.every))),
];

/// Runs a `roost job` subcommand and returns its exit code.
pub async fn run(client: &Client, command: JobCommand) -> Result<u8> {
    match command {
        JobCommand::Add(args) => add(client, *args).await,
        JobCommand::List(args) => resource::print_list(client, path::JOBS, COLUMNS, &args).await.map(|()| 0),
        JobCommand::Show(args) => show(client, args).await.map(|()| 0),
        JobCommand::Scale(args) => scale(client, args).await,
        JobCommand::Set(args) => set::set(client, args).await,
        JobCommand::Upgrade(args) => upgrade(client, *args).await,
        JobCommand::Rollback(args) => rollback(client, args).await,
        JobCommand::StartEmpty(args) => start_empty(client, args).await,
        JobCommand::Delete(args) => delete(client, args).await,
    }
}

fn job_path(name: &Name) -> String {
    format!("{}/{name}", path::JOBS)
}

async fn add(client: &Client, args: AddArgs) -> Result<u8> {
    let bases: Vec<ContainerView> = client.get(path::CONTAINERS).await?;
    let is_container = bases.iter().any(|container| container.job.is_none() && container.name == args.base);
    let template = if is_container { container_template(client, &args).await? } else { Some(job_template(&args)?) };
    let rules = PlacementRules {
        strategy: match args.strategy {
            StrategyArg::Resource => Strategy::Resource,
            StrategyArg::Spread => Strategy::Spread,
            StrategyArg::Binpack => Strategy::Binpack,
        },
        group: args.group.clone(),
        per_server: args.per_server,
        require: args.require.iter().map(|PairArg(key, value)| (key.clone(), value.clone())).collect(),
        avoid: args.avoid.clone(),
        servers: args.servers.clone(),
    };
    let update = UpdateRules { interval: args.interval.unwrap_or_default(), parallel: args.parallel, monitor: None };
    let dry_run = args.change.dry_run;
    let request = JobRequest {
        base: args.base.clone(),
        name: args.name.clone(),
        count: args.count,
        template,
        placement: rules,
        update,
        vip: args.vip.to_vip(),
        dry_run,
    };
    // Use the longer timeout, because the manager may first have to save the container that the job copies as an image.
    let patient = client.clone().with_timeout(args.change.timeout.duration());
    let launcher = Launcher::new(client);
    let added = async {
        let JobCreated { name, changed } = match patient.post(path::JOBS, &request).await {
            Err(error) if error.reason == Some(Reason::NoImage) => {
                let made = launcher.launch(LaunchRequest::new(LaunchWorkload::Job(Box::new(request.clone()))), None).await?;
                JobCreated { name: made.name, changed: made.changed }
            }
            other => other?,
        };
        if dry_run {
            return print_dry_run(&changed);
        }
        message::warnings(&changed);
        wait_and_report(client, WaitTarget { name: &name, change: Awaited::Count, format: args.places.output }, &args.change)
            .await
    };
    launcher.cancel_on_signal(added).await
}

fn template_from_flags(args: &AddArgs) -> Result<PodTemplate> {
    let mut flags = args.template.clone();
    flags.naming.network.extend(args.net.clone());
    flags.template(&args.base, args.command.clone())
}

/// Returns the pod template of the container that the job copies, with the flags applied. Returns `None` if there are no flags,
/// and the manager then uses the template unchanged.
async fn container_template(client: &Client, args: &AddArgs) -> Result<Option<PodTemplate>> {
    let (given, plain) = (template_from_flags(args)?, TemplateArgs::default().template(&args.base, Vec::new())?);
    if given == plain {
        return Ok(None);
    }
    let detail: ContainerDetail = client.get(&format!("{}/{}/detail", path::CONTAINERS, path::segment(&args.base))).await?;
    from_container::apply_flags(detail.template.as_ref().clone(), given, &plain).map(Some)
}

/// Builds the template for a job from an image. The restart policy is `always` unless `--restart` is given.
fn job_template(args: &AddArgs) -> Result<PodTemplate> {
    let mut template = template_from_flags(args)?;
    if args.template.restart.is_none() {
        for container in &mut template.containers {
            container.restart = Restart::Always;
        }
    }
    Ok(template)
}

/// The change to a job that a command waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Awaited<'a> {
    /// The desired number of instances is ready.
    Count,
    /// The rollout with this operation id has ended. A manager of an older release starts no operation.
    Rollout(Option<&'a str>),
}

/// The job to wait for, the kind of change to wait for, and the output format of the result.
struct WaitTarget<'a> {
    name: &'a Name,
    change: Awaited<'a>,
    format: Format,
}

/// Waits until the job has reached the requested state, and prints where its instances run.
async fn wait_and_report(
    client: &Client,
    WaitTarget { name, change: asked, format }: WaitTarget<'_>,
    change: &ChangeArgs,
) -> Result<u8> {
    if change.detach {
        return Ok(0);
    }
    let watch = format!("{}?watch=true", job_path(name));
    let options = WaitOptions { name: name.as_str(), path: &watch, timeout: change.timeout.duration() };
    let (job, took) = match asked {
        Awaited::Count => progress::wait_until(client, options, |job| progress::job_state(job, JobChange::Count)).await?,
        Awaited::Rollout(Some(id)) => {
            progress::wait_for_verdict(client, options, progress::job_progress, rolled_out(client, name, id)).await?
        }
        Awaited::Rollout(None) => {
            progress::wait_until(client, options, |job| progress::job_state(job, JobChange::Revision)).await?
        }
    };
    let job = job.ok_or_else(|| Error::conflict(format!("job {name} was deleted meanwhile")))?;
    progress::wait_for_routes(client).await;
    let revision = job.active_revision();
    let revision = if revision > 1 { format!("revision {revision}   ") } else { String::new() };
    let completed = if job.completed > 0 { format!(", {} completed", job.completed) } else { String::new() };
    let (running, count) = (job.running, job.spec.count);
    message::done(&format!("{name}   {revision}{running}/{count} healthy{completed}   {:.1} s", took.as_secs_f32()));
    placement_lines(&job, format == Format::Wide).iter().for_each(|line| message::note(&format!("  {line}")));
    if asked != Awaited::Count {
        message::note(&format!("  to roll back: roost job rollback {name}"));
    } else if let Ok(version) = client.get::<api::view::Version>(path::VERSION).await {
        message::note(&format!("  name  {name}.{}", version.domain));
    }
    Ok(0)
}

/// Waits for the verdict of a rollout, and returns the job if it has succeeded. If the job is upgraded again meanwhile, the
/// verdict is that of the newer rollout.
async fn rolled_out(client: &Client, name: &Name, id: &str) -> Result<JobView> {
    let mut view = operation::follow(client, id, |_| {}).await?;
    while let Some(successor) = successor_of(&view) {
        view = operation::follow(client, &successor, |_| {}).await?;
    }
    operation::result_of(&view)?;
    client.get(&job_path(name)).await
}

fn successor_of(rollout: &OperationView) -> Option<String> {
    serde_json::from_value::<RolloutResult>(rollout.result.as_ref()?.value.clone()?).ok()?.superseded_by
}

/// The maximum number of instances, and of servers, that are listed individually without `-o wide`.
const MAX_LISTED: usize = 20;

/// Returns one line per server with its instances and their addresses. If the job has too many instances to list, the lines give
/// only counts.
fn placement_lines(job: &JobView, wide: bool) -> Vec<String> {
    let mut servers: BTreeMap<String, Vec<String>> = BTreeMap::new();
    // Skip draining instances: they are finishing their connections and no longer count as part of the job.
    for instance in job.instances.iter().filter(|instance| instance.wanted == Some(Wanted::Run)) {
        let place = format!("{} {}", instance.name, or_dash(instance.address));
        servers.entry(or_dash(instance.server.as_ref())).or_default().push(place);
    }
    let counted = !wide && servers.values().map(Vec::len).sum::<usize>() > MAX_LISTED;
    let line = |(server, places): (&String, &Vec<String>)| match places.len() {
        1 if counted => format!("{server}  1 instance"),
        many if counted => format!("{server}  {many} instances"),
        _ => format!("{server}  {}", places.join("   ")),
    };
    let shown = if wide { servers.len() } else { MAX_LISTED };
    let mut lines: Vec<String> = servers.iter().take(shown).map(line).collect();
    if let Some(more) = servers.len().checked_sub(shown).filter(|more| *more > 0) {
        lines.push(format!("and {more} more servers"));
    }
    lines
}

const INSTANCE_COLUMNS: &[Column<ContainerView>] = &[
    column("NAME", |row| row.name.clone()),
    column("SERVER", |row| or_dash(row.server.as_ref())),
    column("ADDRESS", |row| or_dash(row.address)),
    column("STATE", |row| row.state.to_string()),
    column("REVISION", |row| row.revision.to_string()),
    column("RESTARTS", |row| row.restarts.to_string()),
    column("MESSAGE", |row| or_dash(row.message.as_ref())),
];

async fn show(client: &Client, args: ShowArgs) -> Result<()> {
    let job: JobView = client.get(&job_path(&args.name)).await?;
    if matches!(args.output, Format::Json | Format::Yaml) {
        return output::print_object(job, COLUMNS, args.output);
    }
    output::print_object(job.clone(), COLUMNS, args.output)?;
    output::print("\n")?;
    let metadata = job.metadata.clone();
    print_instances(job, args.output)?;
    output::metadata::print_below(metadata.as_ref(), args.output)
}

/// Prints the table of a job's instances, the reasons why any missing instances are waiting, and how the last upgrade ended.
pub fn print_instances(job: JobView, format: Format) -> Result<()> {
    let rollout = job.rollout.as_ref().and_then(|rollout| rollout.message.clone());
    output::list(job.instances, INSTANCE_COLUMNS, &ListArgs { output: format, ..ListArgs::default() })?;
    for slot in job.waiting {
        output::print(&format!("{}/{} waits: {}\n", job.spec.name, slot.slot, slot.reasons.join("; ")))?;
    }
    rollout.map_or(Ok(()), |message| output::print(&format!("last upgrade: {message}\n")))
}

async fn scale(client: &Client, args: ScaleArgs) -> Result<u8> {
    let bad = || Error::usage(format!("{:?} is not a number of instances: write a number, +2 or -2", args.count));
    let relative = args.count.starts_with(['+', '-']);
    let count = args.count.trim_start_matches('+').parse().map_err(|_| bad())?;
    let request =
        ScaleRequest { count, relative, group: args.group.clone(), per_server: args.per_server, dry_run: args.change.dry_run };
    let changed: ChangeSummary = client.send(Method::POST, &format!("{}/scale", job_path(&args.name)), &request).await?;
    if args.change.dry_run {
        return print_dry_run(&changed);
    }
    message::warnings(&changed);
    wait_and_report(client, WaitTarget { name: &args.name, change: Awaited::Count, format: args.places.output }, &args.change)
        .await
}

async fn upgrade(client: &Client, args: UpgradeArgs) -> Result<u8> {
    let limits =
        (args.memory.is_some() || args.cpu.is_some()).then(|| Limits { memory: args.memory, cpu: args.cpu, ..Limits::default() });
    let request = UpgradeRequest {
        image: args.image.clone(),
        interval: args.interval,
        parallel: args.parallel,
        monitor: args.monitor,
        env: args.env.iter().map(|PairArg(key, value)| (key.clone(), value.clone())).collect(),
        command: Some(args.command.clone()).filter(|command| !command.is_empty()),
        limits,
        files: args.given.added(),
        remove_files: args.given.removed(),
        rollback: None,
        dry_run: args.change.dry_run,
    };
    let target = format!("{}/upgrade", job_path(&args.name));
    // Use the longer timeout, because the manager may first have to save the container that the job copies as an image.
    let patient = client.clone().with_timeout(args.change.timeout.duration());
    let launcher = Launcher::new(client);
    let upgraded = async {
        let changed = match patient.post::<_, ChangeSummary>(&target, &request).await {
            Err(error) if error.reason == Some(Reason::NoImage) && args.image.is_some() => {
                let workload = LaunchWorkload::Upgrade { job: args.name.clone(), request: Box::new(request.clone()) };
                launcher.launch(LaunchRequest::new(workload), None).await?.changed
            }
            other => other?,
        };
        if args.change.dry_run {
            return print_dry_run(&changed);
        }
        message::warnings(&changed);
        let change = Awaited::Rollout(changed.operation.as_deref());
        wait_and_report(client, WaitTarget { name: &args.name, change, format: args.places.output }, &args.change).await
    };
    launcher.cancel_on_signal(upgraded).await
}

async fn rollback(client: &Client, args: RollbackArgs) -> Result<u8> {
    let request =
        UpgradeRequest { rollback: Some(args.revision.unwrap_or(0)), dry_run: args.change.dry_run, ..UpgradeRequest::default() };
    let changed: ChangeSummary = client.send(Method::POST, &format!("{}/upgrade", job_path(&args.name)), &request).await?;
    if args.change.dry_run {
        return print_dry_run(&changed);
    }
    message::warnings(&changed);
    let change = Awaited::Rollout(changed.operation.as_deref());
    wait_and_report(client, WaitTarget { name: &args.name, change, format: args.places.output }, &args.change).await
}

async fn start_empty(client: &Client, args: StartEmptyArgs) -> Result<u8> {
    let name = &args.instance.name;
    let slot = args.instance.slot.ok_or_else(|| Error::usage(format!("{name} is not an instance of a job: write {name}/1")))?;
    let target = format!("{}/start-empty/{slot}", job_path(name));
    if args.change.dry_run {
        return send_dry_run(client, Route::post(&target), &()).await;
    }
    client.send::<(), ChangeSummary>(Method::POST, &target, &()).await?;
    wait_and_report(client, WaitTarget { name, change: Awaited::Count, format: Format::Table }, &args.change).await
}

/// Deletes jobs. Sends all requests before waiting for any job's instances to be removed.
async fn delete(client: &Client, args: DeleteArgs) -> Result<u8> {
    let (mut all, mut told) = (Batch::default(), Vec::new());
    for name in &args.names {
        if args.change.dry_run {
            all.record_code(send_dry_run(client, Route::delete(&job_path(name)), &()).await)?;
        } else if all
            .record(client.send::<(), ChangeSummary>(Method::DELETE, &job_path(name), &()).await.inspect(message::warnings))?
            .is_some()
        {
            told.push(name);
        }
    }
    for name in told.into_iter().filter(|_| !args.change.detach) {
        let gone = |all: &Vec<ContainerView>| {
            let left = all.iter().filter(|container| container.job.as_ref() == Some(name)).count();
            match u32::try_from(left).unwrap_or(u32::MAX) {
                0 => progress::WaitState::Reached,
                left => progress::WaitState::Pending { done: 0, total: left, message: format!("{left} left") },
            }
        };
        let watch = format!("{}?watch=true", path::CONTAINERS);
        let followed = progress::wait_until(
            client,
            WaitOptions { name: name.as_str(), path: &watch, timeout: args.change.timeout.duration() },
            gone,
        )
        .await;
        if all.record(followed)?.is_some() {
            message::done(&format!("{name} deleted"));
        }
    }
    Ok(all.exit_code())
}

#[cfg(test)]
mod tests;
