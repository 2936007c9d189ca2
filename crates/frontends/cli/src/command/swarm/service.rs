//! The subcommands of `roost service` that come from Docker Swarm. They act on jobs.

use super::{
    create::CreateArgs,
    line::WaitArgs,
    unsupported::OutputFlagSet,
    update::{Step, UpdateArgs},
};
use crate::{
    command::{
        job::{self, InstanceListArgs, JobCommand, RollbackArgs, ScaleArgs, StateArgs, Upgrade},
        logs,
    },
    docker::ignored_flags::IgnoredFlags,
    output::{self, Format, ListArgs, message},
    parser::values::PairArg,
    progress,
    resource::batch::Batch,
};
use api::{
    Error, Name, Result,
    plan::Wanted,
    spec::JobDefinition,
    view::{ContainerView, JobView},
};
use clap::{Args, Subcommand};
use wire::client::Client;

#[derive(Subcommand)]
pub enum SwarmServiceCommand {
    Create(Box<CreateArgs>),
    /// Change the number of instances of jobs, as in Docker Swarm
    ///
    /// Example: roost service scale web=5 worker=2
    Scale {
        /// The jobs, each with its new number of instances
        #[arg(required = true, value_name = "JOB=COUNT", value_parser = parse_count)]
        jobs: Vec<(Name, u32)>,
        #[command(flatten)]
        wait: WaitArgs,
    },
    Update(Box<UpdateArgs>),
    /// Return a job to its previous revision, as in Docker Swarm
    ///
    /// Example: roost service rollback web
    Rollback {
        /// Name of the job
        job: Name,
        #[command(flatten)]
        wait: WaitArgs,
    },
    Ps(PsArgs),
    /// Show the output of a job, as in Docker Swarm
    ///
    /// Example: roost service logs -f --tail 20 web
    Logs {
        #[command(flatten)]
        args: logs::LogsArgs,
        #[command(flatten)]
        unsupported: IgnoredFlags<OutputFlagSet>,
    },
}

/// List the instances of jobs, as Docker Swarm lists tasks
///
/// Example: roost service ps web
#[derive(Args)]
pub struct PsArgs {
    /// Names of the jobs
    #[arg(required = true)]
    jobs: Vec<Name>,
    /// Output format
    #[arg(short, long, value_enum, default_value_t = Format::Table)]
    output: Format,
    /// Print only the names
    #[arg(short, long)]
    quiet: bool,
    /// Show only some instances: node=NAME, desired-state=running, or a column and text that it contains
    #[arg(short, long, value_name = "KEY=VALUE")]
    filter: Vec<PairArg>,
    #[command(flatten)]
    unsupported: IgnoredFlags<OutputFlagSet>,
}

fn parse_count(text: &str) -> Result<(Name, u32)> {
    let wrong = || Error::usage(format!("{text:?} is not a job with a number of instances: write it as in web=3"));
    let (job, count) = text.split_once('=').ok_or_else(wrong)?;
    Ok((Name::parse("job", job)?, count.parse().map_err(|_| wrong())?))
}

/// Runs one of Swarm's `service` subcommands.
pub async fn run(client: &Client, command: SwarmServiceCommand) -> Result<u8> {
    match command {
        SwarmServiceCommand::Create(args) => {
            let (request, change) = (args.request()?, args.wait.change());
            progress::hide_if(args.wait.quiet, Box::pin(job::create(client, request, Format::Table, &change))).await
        }
        SwarmServiceCommand::Scale { jobs, wait } => {
            let mut all = Batch::default();
            for (job, count) in jobs {
                all.record_code(run_job(client, scale(job, count, &wait), &wait).await)?;
            }
            Ok(all.exit_code())
        }
        SwarmServiceCommand::Update(args) => update(client, &args).await,
        SwarmServiceCommand::Rollback { job, wait } => run_job(client, rollback(job, &wait), &wait).await,
        SwarmServiceCommand::Ps(args) => ps(client, args).await,
        SwarmServiceCommand::Logs { args, unsupported } => {
            unsupported.report()?;
            logs::logs(client, logs::LogsArgs { ignores_stacks: true, ..args }).await.map(|()| 0)
        }
    }
}

async fn run_job(client: &Client, command: JobCommand, wait: &WaitArgs) -> Result<u8> {
    progress::hide_if(wait.quiet, Box::pin(job::run(client, command))).await
}

fn scale(name: Name, count: u32, wait: &WaitArgs) -> JobCommand {
    let (count, places) = (count.to_string(), InstanceListArgs { output: Format::Table });
    JobCommand::Scale(ScaleArgs { name, count, group: None, per_server: None, places, change: wait.change() })
}

fn rollback(name: Name, wait: &WaitArgs) -> JobCommand {
    let places = InstanceListArgs { output: Format::Table };
    JobCommand::Rollback(RollbackArgs { name, revision: None, places, change: wait.change() })
}

async fn update(client: &Client, args: &UpdateArgs) -> Result<u8> {
    let steps = args.steps()?;
    if steps.is_empty() {
        client.get::<JobView>(&job::brief_path(&args.job)).await?;
        message::note("nothing to change; to replace the instances anyway, add --force");
    }
    let mut code = 0;
    for step in steps {
        if code == 0 || args.wait.change.dry_run {
            code = run_step(client, args, step).await?.max(code);
        }
    }
    Ok(code)
}

async fn run_step(client: &Client, args: &UpdateArgs, step: Step) -> Result<u8> {
    let (name, change) = (args.job.clone(), args.wait.change());
    let command = match step {
        Step::Upgrade => {
            let target = Upgrade { name: &name, has_file: false, format: Format::Table, change: &change };
            let work = job::upgrade_with(client, target, |current: &JobDefinition| args.request(current));
            return progress::hide_if(args.wait.quiet, Box::pin(work)).await;
        }
        Step::Rollback => rollback(name, &args.wait),
        Step::Restart => JobCommand::Restart(StateArgs { names: vec![name], change }),
        Step::Scale(count) => scale(name, count, &args.wait),
    };
    run_job(client, command, &args.wait).await
}

async fn ps(client: &Client, args: PsArgs) -> Result<u8> {
    args.unsupported.report()?;
    let (mut all, mut rows) = (Batch::default(), Vec::<ContainerView>::new());
    for name in &args.jobs {
        let Some(view) = all.record(job::whole_job(client, name).await)? else { continue };
        view.waiting.iter().for_each(|slot| message::note(&format!("{name}/{} waits: {}", slot.slot, slot.reasons.join("; "))));
        rows.extend(view.instances);
    }
    let (mut list, mut nodes) = (ListArgs { output: args.output, quiet: args.quiet, ..ListArgs::default() }, Vec::new());
    for filter in &args.filter {
        match (filter.0.as_str(), filter.1.as_str()) {
            ("node", node) => nodes.push(node),
            ("desired-state", "running") => rows.retain(|row| row.wanted == Some(Wanted::Run)),
            ("desired-state", _) => {
                return Err(Error::usage("only desired-state=running is possible: for past instances, see roost events"));
            }
            _ => list.filter.push(filter.clone()),
        }
    }
    rows.retain(|row| nodes.is_empty() || row.server.as_ref().is_some_and(|server| nodes.contains(&server.as_str())));
    output::list(rows, job::INSTANCE_COLUMNS, &list).map(|()| all.exit_code())
}
