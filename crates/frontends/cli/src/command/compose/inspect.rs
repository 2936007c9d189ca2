//! `roost compose ps`, `logs` and `ls`.

use super::{
    Session,
    containers::{self, ServiceContainer},
    deployed::{self, Deployed},
    load, note_ignored, refuse,
};
use crate::{
    command::logs::{self, JobLogOptions},
    output::{self, Column, Format, ListArgs, column, or_dash},
    parser::time::TimeArg,
};
use api::{
    Error, Name, Result,
    object::ObjectKind,
    report::Health,
    stack::{self, StackView},
    view::{ContainerView, InstanceState},
};
use clap::Args;
use serde::Serialize;
use std::collections::BTreeSet;

/// List the instances of a project's services
///
/// Example: roost compose ps
#[derive(Args)]
pub struct PsArgs {
    /// List only these services
    #[arg(value_name = "SERVICE")]
    names: Vec<String>,
    /// Also list the instances that have exited or are stopping, and the containers of runs
    #[arg(short, long)]
    all: bool,
    /// List only the instances in this state, such as running or exited; can be repeated
    #[arg(long, value_name = "STATE", value_parser = state_names())]
    status: Vec<String>,
    /// Print only the names of the services
    #[arg(long)]
    services: bool,
    #[command(flatten)]
    output: OutputArgs,
}

/// Returns Roost's names for the states of an instance, and those that only Docker has.
fn state_names() -> Vec<&'static str> {
    let own = InstanceState::ALL.map(InstanceState::as_str);
    let dockers = ["paused", "restarting", "removing", "created", "dead"];
    own.into_iter().chain(dockers.into_iter().filter(|name| !own.contains(name))).collect()
}

// Docker's flags for the format of a list.
#[derive(Args)]
struct OutputArgs {
    /// Output format
    #[arg(long, default_value = "table", value_parser = output::format_parser(output::TEXT_FORMATS))]
    format: Format,
    /// Print only the names
    #[arg(short, long)]
    quiet: bool,
}

impl OutputArgs {
    fn list(&self) -> ListArgs {
        ListArgs { output: self.format, quiet: self.quiet, ..ListArgs::default() }
    }
}

const PS_COLUMNS: &[Column<ServiceContainer>] = &[
    column("NAME", |row| row.view.name.clone()),
    column("SERVICE", |row| row.service.clone()),
    column("IMAGE", |row| row.view.image.clone()),
    column("SERVER", |row| or_dash(row.view.server.as_ref())),
    column("STATUS", |row| if row.is_only_created() { "created".to_owned() } else { status(&row.view) }),
    column("PORTS", |row| {
        let ports = row.view.publish.iter().map(|port| format!("{}->{}", port.host_ports().span(), port.container_ports()));
        or_dash(Some(ports.collect::<Vec<_>>().join(", ")).filter(|text| !text.is_empty()))
    }),
];

fn status(view: &ContainerView) -> String {
    match (view.state, view.exit_code) {
        (InstanceState::Running, _) if view.checked && view.health == Some(Health::Healthy) => "running (healthy)".to_owned(),
        (InstanceState::Exited, Some(code)) => format!("exited ({code})"),
        (state, _) => state.to_string(),
    }
}

pub async fn ps(session: &Session, args: PsArgs) -> Result<()> {
    let is_shown = |row: &ServiceContainer| {
        let has_state = match args.status.as_slice() {
            [] => {
                args.all
                    || !matches!(
                        row.view.state,
                        InstanceState::Exited | InstanceState::Stopped | InstanceState::Draining | InstanceState::Stopping
                    )
            }
            states => {
                let own =
                    [row.view.state.as_str(), row.view.diagnosed().state.as_str(), dockermap::container::state::state(&row.view)];
                states.iter().any(|state| own.contains(&state.as_str()))
            }
        };
        has_state && (args.all || !row.is_one_off())
    };
    let rows: Vec<ServiceContainer> =
        containers::list_with_created(session, &args.names).await?.into_iter().filter(is_shown).collect();
    if args.services {
        let names: BTreeSet<String> = rows.into_iter().map(|row| row.service + "\n").collect();
        return output::print(&String::from_iter(names));
    }
    output::list(rows, PS_COLUMNS, &args.output.list())
}

/// Print the logs of a project's services, merged by time
///
/// Example: roost compose logs -f --tail 20 web
#[derive(Args)]
pub struct LogsArgs {
    /// The services (default: all)
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Keep printing new lines
    #[arg(short, long)]
    follow: bool,
    /// Print only this many of each instance's last lines, or all
    #[arg(short = 'n', long, value_name = "COUNT", default_value = "all")]
    tail: String,
    /// Print only the lines since this time, such as 10m or 2026-01-31T08:00:00Z
    #[arg(long, value_name = "TIME")]
    since: Option<TimeArg>,
    /// Print only the lines that contain this text
    #[arg(long, value_name = "TEXT")]
    grep: Option<String>,
    /// Show the time of each line
    #[arg(short, long)]
    timestamps: bool,
    /// Do not start each line with the service's name
    #[arg(long)]
    no_log_prefix: bool,
    #[arg(long, hide = true)]
    no_color: bool,
    #[arg(long, hide = true)]
    until: Option<String>,
    #[arg(long, hide = true)]
    index: Option<u32>,
}

pub async fn logs(session: &Session, args: LogsArgs) -> Result<()> {
    refuse(&[
        (args.until.is_some(), "--until", "use: roost logs <job> --until 10m"),
        (args.index.is_some(), "--index", "use: roost logs <job>/2"),
    ])?;
    note_ignored(&[(args.no_color, "--no-color", "set NO_COLOR instead")]);
    let wrong = |_| Error::usage(format!("{:?} is not a number of lines: write 20, or all", args.tail));
    let tail = (args.tail != "all").then(|| args.tail.parse().map_err(wrong)).transpose()?;
    let stack = Deployed::fetch(&session.client, &load::identify(session).await?.0).await?;
    let selected = stack.select(&args.services)?.into_iter();
    let jobs: Vec<(String, Name)> = selected.map(|job| (deployed::services(job)[0].to_owned(), job.spec.name.clone())).collect();
    if jobs.is_empty() {
        return Err(Error::not_found(format!("the project {} has no services in this cluster", stack.name)));
    }
    let options = JobLogOptions {
        follow: args.follow,
        since: args.since.map(|TimeArg(time)| time),
        tail,
        timestamps: args.timestamps,
        grep: args.grep,
        prefix: !args.no_log_prefix,
    };
    logs::print_jobs(&session.client, &jobs, &options).await
}

/// List the projects and other stacks of the cluster
///
/// Example: roost compose ls
#[derive(Args)]
pub struct LsArgs {
    #[command(flatten)]
    output: OutputArgs,
    #[arg(short, long, hide = true)]
    all: bool,
}

/// A stack, with the name that `-p` takes for it.
#[derive(Serialize)]
struct Listed {
    compose_project: String,
    #[serde(flatten)]
    view: StackView,
}

const LS_COLUMNS: &[Column<Listed>] = &[
    column("NAME", |row| row.compose_project.clone()),
    column("READY", |row| {
        let jobs = || row.view.objects.iter().filter(|member| member.object.kind == ObjectKind::Job);
        format!("{}/{}", jobs().filter(|member| member.ready).count(), jobs().count())
    }),
    column("REVISION", |row| row.view.stack.revision.to_string()),
];

pub async fn ls(session: &Session, args: LsArgs) -> Result<()> {
    note_ignored(&[(args.all, "--all", "stopped projects are always listed")]);
    let mut rows = Vec::new();
    for view in session.client.get::<Vec<StackView>>(stack::PATH).await? {
        let source = super::names::fetch(&session.client, &view.stack.name).await?.own.source;
        rows.push(Listed { compose_project: if source.is_empty() { view.stack.name.to_string() } else { source }, view });
    }
    output::list(rows, LS_COLUMNS, &args.output.list())
}
