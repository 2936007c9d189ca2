//! `roost exec` and `roost attach`, and the helpers with which other commands run a program in a container.

use crate::{
    output::message,
    pod_flags::parse_variables,
    terminal::{
        self, DetachKeys,
        session::{self, Outcome, Session, SessionOptions},
    },
};
use api::{
    Name, Result, path,
    stream::{AttachRequest, ExecRequest},
};
use clap::Args;
use std::path::PathBuf;
use wire::client::Client;

/// Run a command in a container
///
/// The exit code is that of the command.
///
/// Example: roost exec s2:c1 -- hostname
///
/// Example: roost exec -it c1 -- /bin/sh
#[derive(Args)]
pub struct ExecArgs {
    /// Run the command in the background, and discard its output
    #[arg(short, long)]
    pub detach: bool,
    /// Keep standard input open
    #[arg(short, long)]
    pub interactive: bool,
    /// Allocate a pseudo-terminal, and connect it to this terminal
    #[arg(short, long)]
    pub tty: bool,
    /// Set an environment variable; without a value, the local value is used
    #[arg(short, long = "env", value_name = "KEY[=VALUE]")]
    pub env: Vec<String>,
    /// Read environment variables from a file, one per line
    #[arg(long, value_name = "FILE")]
    pub env_file: Vec<PathBuf>,
    /// User to run as
    #[arg(short, long)]
    pub user: Option<String>,
    /// Directory to run in
    #[arg(short, long)]
    pub workdir: Option<String>,
    /// Run with all privileges of the server's root user, regardless of the container's own
    #[arg(long)]
    pub privileged: bool,
    /// The container, in a pod that has several (default: the first)
    #[arg(short, long, value_name = "NAME")]
    pub container: Option<Name>,
    /// Key sequence that detaches and leaves the command running, such as ctrl-p,ctrl-q. Without it, the command ends when you
    /// disconnect
    #[arg(long, value_name = "KEYS")]
    pub detach_keys: Option<DetachKeys>,
    /// The container, as [server:]name or job/number
    pub target: String,
    /// Program and arguments
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    pub command: Vec<String>,
}

/// Connect this terminal to a container's input and output
///
/// If the container has a terminal (run -t), every key goes to it, including Ctrl-C; Ctrl-P Ctrl-Q detaches and leaves it
/// running. Without a terminal, Ctrl-C only detaches. The container's exit code is passed through.
///
/// Example: roost attach web/1
///
/// Example: roost attach --no-stdin s2:c1
#[derive(Args)]
pub struct AttachArgs {
    /// The container, as [server:]name or job/number
    pub target: String,
    /// Show the output only, and send no input
    #[arg(long)]
    pub no_stdin: bool,
    /// Key sequence for detaching (default: ctrl-p,ctrl-q)
    #[arg(long, value_name = "KEYS")]
    pub detach_keys: Option<DetachKeys>,
}

/// Runs `roost exec`.
pub async fn exec(client: &Client, args: ExecArgs) -> Result<u8> {
    let (input, terminal) = (args.interactive && !args.detach, args.tty && !args.detach);
    if terminal && input {
        terminal::require_tty()?;
    }
    let (can_release, detach) = (args.detach_keys.is_some(), args.detach_keys.unwrap_or_default());
    let manner = SessionOptions { input, closes_stdin: true, terminal, can_release, detach, ..SessionOptions::default() };
    let request = ExecRequest {
        container: args.container,
        command: args.command,
        env: parse_variables(&args.env, &args.env_file)?.into_iter().map(|(key, value)| format!("{key}={value}")).collect(),
        user: args.user,
        workdir: args.workdir,
        terminal: terminal.then(terminal::size),
        stdin: manner.input,
        detached: args.detach,
        privileged: args.privileged,
        outlives_client: false,
        urgent: false,
    };
    let stream = client.upgrade(&action_path(&args.target, "exec"), &request).await?;
    let outcome = Session::new(stream).run(manner).await?;
    Ok(match outcome {
        // A signal interrupted this CLI process, and the command in the container ends with it.
        Outcome::Interrupted(signal) => u8::try_from(128 + signal).unwrap_or(1),
        Outcome::Detached => {
            message::note(&format!("detached from the command, which keeps running in {}", args.target));
            0
        }
        other => session::report_outcome(&other, &args.target),
    })
}

/// Runs a command in a container, connected to this process's standard streams and to its terminal if it has one. Returns the
/// exit code.
pub async fn exec_interactive(client: &Client, container: &Name, command: Vec<String>) -> Result<u8> {
    let manner =
        SessionOptions { input: true, closes_stdin: true, terminal: terminal::is_interactive(), ..SessionOptions::default() };
    let terminal = manner.terminal.then(terminal::size);
    let request = ExecRequest { container: None, stdin: true, terminal, ..ExecRequest::new(container.clone(), command) };
    let stream = client.upgrade(&action_path(container.as_str(), "exec"), &request).await?;
    Ok(session::report_outcome(&Session::new(stream).run(manner).await?, container.as_str()))
}

/// Runs `roost attach`.
pub async fn attach(client: &Client, args: AttachArgs) -> Result<u8> {
    let stream = client.upgrade(&action_path(&args.target, "attach"), &AttachRequest::default()).await?;
    let (conversation, opened) = Session::from_attach(stream).await?;
    let typing = terminal::is_interactive() && !args.no_stdin;
    if typing && !opened.input {
        message::note(&format!(
            "{} takes no input: its output is shown; a shell in it: roost exec -it {0} -- /bin/sh",
            args.target
        ));
    }
    let manner = SessionOptions {
        input: opened.input && !args.no_stdin,
        terminal: opened.terminal && typing,
        redraw: true,
        can_leave: true,
        detach: args.detach_keys.unwrap_or_default(),
        ..SessionOptions::default()
    };
    let outcome = conversation.run(manner).await?;
    Ok(session::report_outcome(&outcome, &args.target))
}

fn action_path(target: &str, verb: &str) -> String {
    format!("{}/{}/{verb}", path::CONTAINERS, path::segment(target))
}
