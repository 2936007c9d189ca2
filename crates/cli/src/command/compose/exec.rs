//! `roost compose exec` and `run`.

use super::{
    Session,
    deployed::{self, Deployed},
    load, note_ignored, refuse,
    up::{Change, ImageArgs, Selection},
};
use crate::{
    client::change::print_planned_action,
    command::{
        exec_attach,
        job::{self, TaskOptions},
    },
    pod_flags::parse_variables,
    terminal,
};
use api::{Error, Result, view::InstanceState};
use clap::Args;
use compose::translate::services_of;

// The flags that `exec` and `run` share.
#[derive(Args)]
struct ProcessArgs {
    /// Run the command in the background
    #[arg(short, long)]
    detach: bool,
    /// Set an environment variable; without a value, the local value is used
    #[arg(short, long, value_name = "KEY[=VALUE]")]
    env: Vec<String>,
    /// User to run as
    #[arg(short, long)]
    user: Option<String>,
    /// Directory to run in
    #[arg(short, long)]
    workdir: Option<String>,
    /// Do not allocate a pseudo-terminal
    #[arg(short = 'T', long, alias = "no-TTY")]
    no_tty: bool,
    #[arg(short, long, hide = true)]
    interactive: bool,
    #[arg(short, long, hide = true, conflicts_with = "no_tty")]
    tty: bool,
}

/// Run a command in a running instance of a service
///
/// The command gets this terminal, if there is one, and standard input. The exit code is that of the command.
///
/// Example: roost compose exec db psql -U shop
#[derive(Args)]
pub struct ExecArgs {
    #[command(flatten)]
    process: ProcessArgs,
    /// Number of the instance (default: the first that runs)
    #[arg(long, value_name = "NUMBER")]
    index: Option<u32>,
    /// Run with all privileges of the server's root user
    #[arg(long)]
    privileged: bool,
    /// The service, followed by the program and its arguments
    #[arg(value_name = "SERVICE COMMAND", required = true, trailing_var_arg = true)]
    words: Vec<String>,
}

/// Splits the operands into the service and its command. As in Docker, everything after the service belongs to the command.
fn split(mut words: Vec<String>) -> (String, Vec<String>) {
    let service = words.remove(0);
    let skipped = usize::from(words.first().is_some_and(|word| word == "--"));
    (service, words.split_off(skipped))
}

pub async fn exec(session: &Session, args: ExecArgs) -> Result<u8> {
    let ((service, command), process) = (split(args.words), args.process);
    if command.is_empty() {
        return Err(Error::usage(format!("name a command to run in {service}")).hint("as in: roost compose exec <service> sh"));
    }
    let stack = Deployed::fetch(&session.client, &load::identify(&session.options)?.0).await?;
    let job = stack.job_of(&service)?;
    let is_up = |state| {
        matches!(state, InstanceState::Running | InstanceState::Starting | InstanceState::NotReady | InstanceState::Unhealthy)
    };
    let running = job.instances.iter().filter(|one| is_up(one.state) && args.index.is_none_or(|index| index == one.slot));
    let Some(instance) = running.min_by_key(|one| one.slot) else {
        let number = args.index.map(|index| format!(" {index}")).unwrap_or_default();
        return Err(Error::not_found(format!("the service {service} has no running instance{number}"))
            .hint("see: roost compose ps --all"));
    };
    if session.dry_run {
        return print_planned_action(&format!("run {} in {}", command[0], instance.name));
    }
    let position = deployed::services(job).iter().position(|own| *own == service).filter(|position| *position > 0);
    let own = exec_attach::ExecArgs {
        detach: process.detach,
        interactive: true,
        tty: process.tty || !process.no_tty && terminal::is_interactive(),
        env: process.env,
        env_file: Vec::new(),
        user: process.user,
        workdir: process.workdir,
        privileged: args.privileged,
        container: position.and_then(|position| job.spec.template.containers.get(position)).map(|one| one.name.clone()),
        detach_keys: None,
        target: instance.name.clone(),
        command,
    };
    exec_attach::exec(&session.client, own).await
}

/// Run one command in a new instance of a service
///
/// The service's dependencies are started first. If the service runs already, the command has the settings that were last applied.
/// It publishes no ports and reads no input. The exit code is that of the command.
///
/// Example: roost compose run --rm web ./manage.py migrate
#[derive(Args)]
pub struct RunArgs {
    #[command(flatten)]
    process: ProcessArgs,
    /// Accepted for Docker compatibility; the instance is always removed, and its log is kept
    #[arg(long)]
    rm: bool,
    /// Do not start the service's dependencies
    #[arg(long)]
    no_deps: bool,
    /// Program to run instead of the image's entrypoint
    #[arg(long, value_name = "COMMAND")]
    entrypoint: Option<String>,
    /// Remove the services that the files no longer have
    #[arg(long)]
    remove_orphans: bool,
    #[command(flatten)]
    images: ImageArgs,
    #[arg(short, long, hide = true)]
    publish: Vec<String>,
    #[arg(short = 'P', long, hide = true)]
    service_ports: bool,
    #[arg(short, long, hide = true)]
    volume: Vec<String>,
    #[arg(long, hide = true)]
    name: Option<String>,
    /// The service, followed by the program and its arguments (default: the service's command)
    #[arg(value_name = "SERVICE [COMMAND]", required = true, trailing_var_arg = true)]
    words: Vec<String>,
}

impl RunArgs {
    fn task_options(&self) -> Result<TaskOptions> {
        let process = &self.process;
        refuse(&[
            (!self.publish.is_empty() || self.service_ports, "publishing ports", "to publish them, use: roost compose up -d"),
            (!self.volume.is_empty(), "--volume", "add the mount to the service"),
            (process.tty, "--tty", "a run has no terminal; use: roost compose exec <service> sh"),
        ])?;
        note_ignored(&[
            (self.name.is_some(), "--name", "a run is named after its job"),
            (process.interactive, "--interactive", "a run reads no input"),
        ]);
        let split = |text: &String| shlex::split(text).ok_or_else(|| Error::usage("--entrypoint has an unclosed quote"));
        Ok(TaskOptions {
            env: parse_variables(&process.env, &[])?,
            entrypoint: self.entrypoint.as_ref().map(split).transpose()?,
            user: process.user.clone(),
            workdir: process.workdir.clone(),
            detach: process.detach,
        })
    }
}

pub async fn run(session: &Session, args: RunArgs) -> Result<u8> {
    let options = args.task_options()?;
    let (service, command) = split(args.words);
    let selection = Selection { services: std::slice::from_ref(&service), with_dependencies: !args.no_deps, reads_jobs: true };
    let mut change = Change::load(session, selection).await?;
    job::refuse_input(options.detach || session.dry_run)?;
    let mut jobs = change.loaded.translation.jobs.iter_mut();
    let Some(own) = jobs.find(|job| services_of(&job.definition.template).next() == Some(service.as_str())) else {
        return Err(Error::usage(format!("{service} runs in another service's pod, and cannot run alone"))
            .hint("run the command in its instance: roost compose exec <service> sh"));
    };
    // A run takes its settings from the service's job. That job is created without instances, and is left alone if it has some.
    own.definition.stopped = true;
    let name = own.name.clone();
    change.leave(|job| job.spec.name == name && !job.spec.stopped);
    let code = change.apply(session, &args.images, args.remove_orphans, None).await?;
    match code {
        _ if session.dry_run => print_planned_action(&format!("run job {name} once")),
        0 => job::run_task(&session.client, &name, command, options).await,
        _ => Ok(code),
    }
}
