//! `roost job run` and `roost job runs`: runs one task with a job's settings, and lists a job's runs.

use super::{brief_path, job_path, wait::failure_code};
use crate::{
    client::{change::print_dry_run, operation::Outage},
    output::{self, Column, Format, ListArgs, column, message, or_dash, wide},
    pod_flags::parse_variables,
    terminal,
};
use api::{
    Error, Kind, Name, Result, Span, Timestamp, path,
    stream::LogLine,
    view::{JobChange, JobCreated, JobView, RunRequest, RunView},
};
use clap::Args;
use std::{convert::Infallible, io::Write as _, path::PathBuf, time::Duration};
use wire::client::Client;

/// The pause before a run's log is opened again, for example because its instance has not started yet.
const REOPEN_DELAY: Duration = Duration::from_millis(100);

/// Run one task with a job's image, settings and secrets
///
/// The task gets none of the job's traffic. Its output is shown, and its exit code is passed on. Without a command, it runs the
/// job's own, which starts a scheduled job ahead of its time.
///
/// Example: roost job run web -- ./manage.py migrate
#[derive(Args)]
pub struct RunArgs {
    /// Name of the job
    name: Name,
    /// Program and arguments, replacing the job's command
    #[arg(last = true)]
    command: Vec<String>,
    /// Set an environment variable; without a value, the local value is used
    #[arg(short, long, value_name = "KEY[=VALUE]")]
    env: Vec<String>,
    /// Read environment variables from a file, one per line
    #[arg(long, value_name = "FILE")]
    env_file: Vec<PathBuf>,
    /// Program to run instead of the entrypoint
    #[arg(long, value_name = "PROGRAM")]
    entrypoint: Option<String>,
    /// User to run as
    #[arg(short, long, value_name = "USER[:GROUP]")]
    user: Option<String>,
    /// Directory to run in
    #[arg(short, long, value_name = "DIR")]
    workdir: Option<String>,
    /// Stop the task and fail after this time (default: the job's deadline, if it has one)
    #[arg(long, value_name = "DURATION")]
    deadline: Option<Span>,
    /// Print the run's name and return immediately
    #[arg(short, long)]
    detach: bool,
    /// Only show what would change; the exit code is 0 for no change, 1 for an error, 2 for a change
    #[arg(long)]
    dry_run: bool,
}

/// List a job's runs with their exit codes
///
/// The last ten runs that completed and the last ten that failed are kept. The output of a run is read with roost logs and the
/// run's name.
///
/// Example: roost job runs backup
#[derive(Args)]
pub struct RunsArgs {
    /// Name of the job
    name: Name,
    /// Output format
    #[arg(short, long, value_enum, default_value_t = Format::Table)]
    output: Format,
    /// Print only the names
    #[arg(short, long)]
    quiet: bool,
}

const COLUMNS: &[Column<RunView>] = &[
    column("NAME", |run| or_dash(run.name.as_ref())),
    column("TIME", |run| run.at.to_string()),
    column("STATE", |run| format!("{:?}", run.state).to_lowercase()),
    column("EXIT", |run| or_dash(run.exit_code)),
    column("DURATION", |run| or_dash(run.duration)),
    column("SERVER", |run| or_dash(run.server.as_ref())),
    wide("REVISION", |run| or_dash(run.revision)),
    column("MESSAGE", |run| or_dash(run.message.as_ref())),
];

fn runs_path(job: &Name) -> String {
    format!("{}/runs", job_path(job))
}

pub async fn fetch(client: &Client, job: &Name) -> Result<Vec<RunView>> {
    client.get(&runs_path(job)).await
}

pub async fn list(client: &Client, RunsArgs { name, output: format, quiet }: RunsArgs) -> Result<()> {
    let mut runs = fetch(client, &name).await?;
    runs.retain(|run| run.name.is_some() || !quiet);
    output::list(runs, COLUMNS, &ListArgs { output: format, quiet, ..ListArgs::default() })
}

/// Refuses input that a task would never see. A command such as `psql < dump.sql` would otherwise succeed and do nothing.
fn refuse_input(is_detached: bool) -> Result<()> {
    if is_detached || !terminal::has_redirected_input() {
        return Ok(());
    }
    Err(Error::usage("standard input has data, but a task cannot read it")
        .hint("add </dev/null to run without it; or pass it to a running instance: roost exec -i <instance> <command>"))
}

pub async fn run(client: &Client, args: RunArgs) -> Result<u8> {
    refuse_input(args.detach || args.dry_run)?;
    let request = RunRequest {
        command: Some(args.command).filter(|command| !command.is_empty()),
        entrypoint: args.entrypoint.map(|program| vec![program]),
        env: parse_variables(&args.env, &args.env_file)?,
        user: args.user,
        workdir: args.workdir,
        deadline: args.deadline,
        dry_run: args.dry_run,
    };
    submit(client, &args.name, &request, args.detach).await
}

async fn submit(client: &Client, job: &Name, request: &RunRequest, detach: bool) -> Result<u8> {
    let JobCreated { name, changed } = client.post(&runs_path(job), request).await?;
    if request.dry_run {
        return print_dry_run(&changed);
    }
    if detach {
        return output::print(&format!("{name}\n")).map(|()| 0);
    }
    let mut log = LogCursor { client, run: &name, last: Timestamp(0), printed_at_last: 0 };
    let run = tokio::select! {
        run = wait_for_end(client, &name) => run?,
        never = log.follow() => match never {},
        _ = tokio::signal::ctrl_c() => {
            let error = Error::new(Kind::Interrupted, format!("no longer waiting for {name}; the task itself goes on"));
            return Err(error.hint(format!("to stop it: roost job stop {name}")));
        }
    };
    let rest = log.print(false).await;
    let status = run.task_status.clone().unwrap_or_default();
    if status.exit_code.is_some()
        && let Err(error) = rest
    {
        message::note(&format!("warning: the output of {name} may be incomplete: {error}"));
    }
    match (run.outcome(JobChange::Count), failure_code(&status)) {
        // The program's own output has said why it failed, unless it could not be started.
        (Some(Err(error)), Some(code)) if status.exit_code.is_none() || log.last == Timestamp(0) => {
            message::error(&Error { details: Vec::new(), ..error });
            Ok(code)
        }
        (_, Some(code)) => Ok(code),
        (Some(Err(error)), None) => Err(error),
        (_, None) => Ok(0),
    }
}

/// Returns a run once it has ended or cannot be placed. It keeps waiting while the manager restarts.
async fn wait_for_end(client: &Client, run: &Name) -> Result<JobView> {
    let (path, mut outage) = (format!("{}&watch=true", brief_path(run)), Outage::default());
    loop {
        let watched = async {
            let mut views = client.get_lines::<JobView>(&path).await?;
            while let Some(view) = views.next().await.transpose()? {
                outage.end();
                let has_ended = view.task_status.as_ref().is_some_and(|status| status.ended.is_some());
                if has_ended || matches!(view.outcome(JobChange::Count), Some(Err(_))) {
                    return Ok(view);
                }
            }
            Err(Error::conflict(format!("run {run} was deleted meanwhile")))
        };
        match watched.await {
            Ok(view) => return Ok(view),
            Err(error) => outage.pause_or_fail(error).await?,
        }
    }
}

/// Prints a run's output. It remembers its position, so that a log that is opened again repeats no line.
struct LogCursor<'a> {
    client: &'a Client,
    run: &'a Name,
    /// The time of the last line that was printed.
    last: Timestamp,
    /// The number of printed lines that have that time.
    printed_at_last: usize,
}

impl LogCursor<'_> {
    async fn follow(&mut self) -> Infallible {
        loop {
            // An error that lasts is reported by the final read.
            let _ = self.print(true).await;
            tokio::time::sleep(REOPEN_DELAY).await;
        }
    }

    async fn print(&mut self, follow: bool) -> Result<()> {
        let (instance, since, mut repeated) = (path::segment(&format!("{}/1", self.run)), self.last, self.printed_at_last);
        let target = format!("{}/{instance}/logs?follow={follow}&since={}", path::CONTAINERS, since.0);
        let mut lines = self.client.get_lines::<LogLine>(&target).await?;
        while let Some(line) = lines.next().await.transpose()? {
            if line.at == since && repeated > 0 {
                repeated -= 1;
                continue;
            }
            self.printed_at_last = if line.at == self.last { self.printed_at_last + 1 } else { 1 };
            self.last = line.at;
            let text = if line.partial { line.message } else { line.message + "\n" };
            if line.stderr {
                let _ = std::io::stderr().write_all(text.as_bytes());
            } else {
                output::print(&text)?;
            }
        }
        Ok(())
    }
}
