//! The command line: talks to people on one side and HTTP on the other. One file per noun or verb.
//!
//! *Invariant:* knows nothing of kernels, stores or plans. What must happen on this machine itself (`up`, `join`, `sandbox`…) is handed
//! to whoever called [`parse`].

mod args;
mod client;
mod command;
mod complete;
#[cfg(test)]
mod consistency;
mod dispatch;
mod docker;
mod input;
pub mod managed_service;
mod output;
mod parser;
pub mod pod_flags;
mod progress;
pub mod resource;
mod terminal;

pub use args::{HostCommand, JoinArgs, SandboxVerb, UpArgs};
pub use complete::complete;
pub use output::print;

use args::{Cli, Command};
use clap::{CommandFactory, FromArgMatches};
use command::run::{CreateArgs, RunArgs};
use std::{ffi::OsString, process::ExitCode};

/// What a command line asks for.
pub enum Invocation {
    /// Something to do on this machine.
    Host(HostCommand),
    /// A request to the cluster.
    Client(ClientCommand),
}

/// A request to the cluster, ready to be run.
pub struct ClientCommand {
    command: Box<Command>,
    global: parser::flags::Global,
    /// The hint to add if it fails, because the line looks like a command of another tool.
    other_tool_hint: Option<&'static str>,
}

/// Reads a command line. When there is nothing to run (help, a usage error), what had to be said has been said.
pub fn parse(args: impl IntoIterator<Item = OsString>) -> Result<Invocation, ExitCode> {
    let args: Vec<OsString> = args.into_iter().collect();
    let other_tool_hint = parser::usage::other_tools::hint(&parser::flat_commands::typed_command(&args));
    match parse_canonical(parser::flat_commands::rewrite(args)) {
        Ok(Cli { command: Command::Host(host), global }) => check_host_command(host, &global).map_err(|error| fail(&error)),
        Ok(Cli { command, global }) => {
            Ok(Invocation::Client(ClientCommand { command: Box::new(command), global, other_tool_hint }))
        }
        Err(error) => Err(parser::usage::report(&error, other_tool_hint)),
    }
}

/// Host commands ignore contexts. Somebody who means another cluster must not take this machine down, nor mistake a new cluster for it.
fn check_host_command(host: HostCommand, global: &parser::flags::Global) -> api::Result<Invocation> {
    let remote = client::connect::selected_context(global).ok().flatten().filter(|name| name.as_str() != client::contexts::LOCAL);
    let Some(name) = remote else { return Ok(Invocation::Host(host)) };
    if global.context.is_some() || matches!(host, HostCommand::Down { .. } | HostCommand::Leave { .. }) {
        let error = api::Error::usage(format!("this command acts on this machine, not on context {name}"));
        return Err(error.hint("if you mean this machine, repeat it with --context local"));
    }
    if matches!(
        host,
        HostCommand::Up(_) | HostCommand::Join(_) | HostCommand::Restore(_) | HostCommand::Sandbox(SandboxVerb::Up { .. })
    ) {
        output::message::note(&format!("other commands still go to context {name}; to change that: roost context use local"));
    }
    Ok(Invocation::Host(host))
}

/// A canonical command line.
fn parse_canonical(args: Vec<OsString>) -> Result<Cli, clap::Error> {
    let args = docker::normalise_args(args);
    let tried = |mut definition: clap::Command| {
        let matches = definition.try_get_matches_from_mut(&args)?;
        parser::usage::reject_empty_positionals(&definition, &matches)?;
        Ok(matches)
    };
    // Help and mistakes are about commands that were not asked for as well.
    let matches = tried(lazy_definition()).or_else(|_: clap::Error| tried(definition()))?;
    let mut cli = Cli::from_arg_matches(&matches)?;
    if let Command::Run(RunArgs { subject, .. }) | Command::Create(CreateArgs { subject, .. }) = &mut cli.command {
        subject.flags = docker::extract_flags(&args);
    }
    Ok(cli)
}

/// A command line of our own making.
fn parse_generated(words: Vec<String>) -> api::Result<Command> {
    let helps = || api::Error::usage("flags behind the image ask for help: roost run --help");
    let read = parse_canonical(words.into_iter().map(OsString::from).collect()).map(|cli| cli.command);
    read.map_err(|error| parser::usage::to_usage_error(&error).unwrap_or_else(helps))
}

/// What stands in a command line of `roost run`.
fn parse_run_args(words: Vec<String>) -> api::Result<RunArgs> {
    match parse_generated(words)? {
        Command::Run(args) => Ok(args),
        _ => Err(api::Error::usage("this is no roost run")),
    }
}

/// What stands in a command line of `roost create`.
fn parse_create_args(words: Vec<String>) -> api::Result<CreateArgs> {
    match parse_generated(words)? {
        Command::Create(args) => Ok(args),
        _ => Err(api::Error::usage("this is no roost create")),
    }
}

/// The whole definition, for help, completions and man pages.
pub fn definition() -> clap::Command {
    let mut all = lazy_definition();
    all.build();
    parser::help::with_grouped_help(all)
}

/// One command of the first level, with all that it takes.
fn subcommand_definition(verb: &str) -> Option<clap::Command> {
    let all = lazy_definition();
    let one = all.find_subcommand(verb)?.clone();
    let mut only = clap::Command::new("roost").args(all.get_arguments().cloned()).subcommand(one);
    only.build();
    only.find_subcommand(verb).cloned()
}

/// The definition as the parser needs it: what a command takes is defined once it is asked for. To define all of them takes longer than
/// most commands.
fn lazy_definition() -> clap::Command {
    Cli::command()
        .mut_subcommand("run", |run| run.defer(with_docker_hostname_flag::<RunArgs>))
        .mut_subcommand("create", |create| create.defer(with_docker_hostname_flag::<CreateArgs>))
}

/// In docker -h is the host name, and only --help helps.
fn with_docker_hostname_flag<A: clap::Args>(command: clap::Command) -> clap::Command {
    let help = clap::Arg::new("help").long("help").action(clap::ArgAction::Help).help("Print help");
    A::augment_args(command).disable_help_flag(true).arg(help).mut_arg("hostname", |hostname| hostname.short('h'))
}

/// Runs a request to the cluster and says how it went.
pub async fn run(command: ClientCommand) -> ExitCode {
    let ClientCommand { command, global, other_tool_hint } = command;
    match dispatch::run(*command, &global).await {
        Ok(code) => ExitCode::from(code),
        Err(mut error) => {
            error.details.extend(other_tool_hint.map(str::to_owned));
            fail(&error)
        }
    }
}

/// Says an error as people get to see it, and gives its exit code.
pub fn fail(error: &api::Error) -> ExitCode {
    output::message::error(error);
    ExitCode::from(error.kind.exit_code())
}
