//! `roost compose exec`.

use super::{
    Session,
    deployed::{self, Deployed},
    load,
};
use crate::{client::change::print_planned_action, command::exec_attach, terminal};
use api::{Error, Result, view::InstanceState};
use clap::{ArgAction, Args};
use std::io::IsTerminal as _;

// The flags that `exec` and `run` share.
#[derive(Args)]
pub struct ProcessArgs {
    /// Run the command in the background
    #[arg(short, long)]
    pub detach: bool,
    /// Set an environment variable; without a value, the local value is used
    #[arg(short, long, value_name = "KEY[=VALUE]")]
    pub env: Vec<String>,
    /// User to run as
    #[arg(short, long)]
    pub user: Option<String>,
    /// Directory to run in
    #[arg(short, long)]
    pub workdir: Option<String>,
    /// Do not allocate a pseudo-terminal
    #[arg(short = 'T', long, alias = "no-TTY")]
    no_tty: bool,
    /// Pass standard input to the command (default: true)
    #[arg(short, long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true", action = ArgAction::Set, hide_default_value = true)]
    pub interactive: bool,
    #[arg(short, long, hide = true, conflicts_with = "no_tty")]
    tty: bool,
}

impl ProcessArgs {
    /// Whether the command gets a terminal. Redirected output gets none, because a terminal would change its line ends.
    pub fn has_terminal(&self) -> bool {
        self.tty || !self.no_tty && terminal::is_interactive() && std::io::stdout().is_terminal()
    }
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
pub fn split(mut words: Vec<String>) -> (String, Vec<String>) {
    let service = words.remove(0);
    let skipped = usize::from(words.first().is_some_and(|word| word == "--"));
    (service, words.split_off(skipped))
}

pub async fn exec(session: &Session, args: ExecArgs) -> Result<u8> {
    let ((service, command), process) = (split(args.words), args.process);
    if command.is_empty() {
        return Err(Error::usage(format!("name a command to run in {service}")).hint("as in: roost compose exec <service> sh"));
    }
    let stack = Deployed::fetch(&session.client, &load::identify(session).await?.0).await?;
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
        interactive: process.interactive,
        tty: process.has_terminal(),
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
