//! Runs a container in the foreground, with its process attached to this terminal or to this command's standard streams.

use crate::{
    command::lifecycle::wait_until_removed,
    output::message,
    progress::{self, WaitOptions, WaitState},
    terminal::{
        self, DetachKeys,
        interrupt::Interrupt,
        session::{self, Outcome, Session, SessionOptions},
    },
};
use api::{
    Name, Result, path,
    report::Phase,
    spec::{ContainerKind, Foreground, PodTemplate},
    stream::AttachRequest,
    view::{ChangeSummary, ContainerView},
};
use clap::{ArgAction, Args, ValueEnum};
use http::Method;
use std::{convert::Infallible, time::Duration};
use wire::client::Client;

/// How long to wait for a foreground container to exit after its output stream has been lost: one week. After that the CLI stops
/// waiting, and the container keeps running.
const MAX_EXIT_WAIT: Duration = Duration::from_secs(7 * 24 * 3600);

/// The flags for a container's console: its standard streams, terminal and signals.
#[derive(Args, Clone)]
pub struct ConsoleArgs {
    /// Keep standard input open; in the foreground, connect it to this command's input
    #[arg(short, long)]
    pub interactive: bool,
    /// Allocate a pseudo-terminal; in the foreground, connect it to this terminal
    #[arg(short, long)]
    pub tty: bool,
    /// Key sequence for detaching (default: ctrl-p,ctrl-q)
    #[arg(long, value_name = "KEYS")]
    pub detach_keys: Option<DetachKeys>,
    /// In the foreground, attach only to these streams: stdin, stdout, stderr
    #[arg(short, long, value_enum, value_name = "STREAM", action = ArgAction::Append)]
    pub attach: Vec<StreamArg>,
    /// Forward the signals that this command receives to the container (default: true)
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true", action = ArgAction::Set, hide_default_value = true)]
    pub sig_proxy: bool,
}

/// A standard stream of the container's process.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum StreamArg {
    /// Standard input
    #[value(name = "stdin", alias = "STDIN")]
    Input,
    /// Standard output
    #[value(name = "stdout", alias = "STDOUT")]
    Output,
    /// Standard error
    #[value(name = "stderr", alias = "STDERR")]
    Errors,
}

impl ConsoleArgs {
    /// Fails if `-it` is used without a local terminal. Applies to foreground runs.
    pub fn check(&self) -> Result<()> {
        if self.tty && self.interactive { terminal::require_tty() } else { Ok(()) }
    }

    /// Applies the console flags to the template's main container. `attended` is true for a foreground run.
    pub fn apply(&self, template: &mut PodTemplate, attended: bool) {
        let foreground = attended.then(|| Foreground { size: self.tty.then(terminal::size) });
        if let Some(main) = template.containers.first_mut() {
            (main.terminal, main.stdin, main.foreground) = (self.tty, self.takes_input(), foreground);
        }
    }

    fn takes_input(&self) -> bool {
        self.interactive || self.attach.contains(&StreamArg::Input)
    }

    /// Returns whether standard output and standard error are hidden, which happens when `--attach` names only other streams.
    fn muted(&self) -> [bool; 2] {
        [StreamArg::Output, StreamArg::Errors].map(|stream| !self.attach.is_empty() && !self.attach.contains(&stream))
    }
}

/// The result of a foreground run.
pub struct ForegroundResult {
    /// The exit code for the `roost` command.
    pub code: u8,
    /// Whether the container's process has exited. If false, the CLI only detached from it.
    pub ended: bool,
}

/// A container that runs in the foreground.
#[derive(Clone, Copy)]
pub struct ForegroundContainer<'a> {
    pub name: &'a Name,
    /// Decides how signals are handled: an application container receives them, and a system container is stopped instead.
    pub kind: ContainerKind,
    pub console: &'a ConsoleArgs,
}

/// The number of signals that are forwarded unchanged. Any further signal is sent as SIGKILL, because the user evidently wants
/// the container to stop.
const MAX_FORWARDED_SIGNALS: u32 = 2;

/// Attaches to the container's process until it exits, and returns its exit code. Signals that would end this command are
/// forwarded to the process, so that it can shut down in its own way.
pub async fn attach_until_exit(
    client: &Client,
    program: ForegroundContainer<'_>,
    interrupt: &mut Interrupt,
) -> Result<ForegroundResult> {
    let ForegroundContainer { name, console, .. } = program;
    let talked = tokio::select! {
        talked = run_console(client, name, console) => talked,
        never = forward_signals(client, program, interrupt), if console.sig_proxy => match never {},
    };
    match talked {
        Ok(outcome) => Ok(ForegroundResult {
            ended: matches!(outcome, Outcome::Exited(..)),
            code: session::report_outcome(&outcome, name.as_str()),
        }),
        Err(error) if console.interactive || console.tty => {
            Err(error.hint(format!("if {name} still runs, reattach to it: roost attach {name}")))
        }
        // The output stream broke. The exit code can still be read from the container's state, unless the container is removed on
        // exit.
        Err(error) => {
            message::note(&format!("the output of {name} is not shown any more: {error}"));
            let one = format!("{}/{name}", path::CONTAINERS);
            let view = tokio::select! {
                view = wait_for_exit(client, &one, name, MAX_EXIT_WAIT) => view?,
                never = forward_signals(client, program, interrupt) => match never {},
            };
            let code = view.and_then(|view| view.exit_code).ok_or(error)?;
            Ok(ForegroundResult { code: u8::try_from(code & 0xff).unwrap_or(1), ended: true })
        }
    }
}

/// Forwards this command's signals to the container. Uses separate API requests, because on the attach stream they would queue
/// behind input that the process does not read.
async fn forward_signals(
    client: &Client,
    ForegroundContainer { name, kind, .. }: ForegroundContainer<'_>,
    interrupt: &mut Interrupt,
) -> Infallible {
    let one = format!("{}/{name}", path::CONTAINERS);
    let mut passed = 0;
    loop {
        let signal = interrupt.next().await;
        passed += 1;
        let signal = if passed > MAX_FORWARDED_SIGNALS { nix::libc::SIGKILL } else { signal };
        let sent = if kind == ContainerKind::System {
            client.send::<(), ChangeSummary>(Method::POST, &format!("{one}/stop"), &()).await.map(drop)
        } else {
            client.send::<(), ()>(Method::POST, &format!("{one}/kill?signal={signal}"), &()).await
        };
        if let Err(error) = sent {
            message::note(&format!("signal {signal} did not reach {name}: {error}"));
        }
    }
}

async fn run_console(client: &Client, name: &Name, console: &ConsoleArgs) -> Result<Outcome> {
    let request = AttachRequest { whole: true, container: None };
    let stream = client.upgrade(&format!("{}/{name}/attach", path::CONTAINERS), &request).await?;
    let (conversation, opened) = Session::from_attach(stream).await?;
    if console.tty && !opened.terminal {
        message::note(&format!(
            "{name} is a system container, which has no terminal of its own: roost exec -it {name} -- /bin/sh"
        ));
    }
    let manner = SessionOptions {
        input: console.takes_input() && opened.input,
        detach: console.detach_keys.unwrap_or_default(),
        muted: console.muted(),
        closes_stdin: true,
        terminal: console.tty && opened.terminal,
        redraw: false,
        can_leave: true,
        can_release: false,
        owns_process: console.sig_proxy,
    };
    conversation.run(manner).await
}

/// Waits for the container to exit, without attaching to its output.
async fn wait_for_exit(client: &Client, one: &str, name: &Name, timeout: Duration) -> Result<Option<ContainerView>> {
    let judge = |view: &ContainerView| match (view.phase, view.exit_code) {
        (Some(Phase::Exited | Phase::BackOff), Some(_)) => WaitState::Reached,
        (Some(Phase::Failed), _) => progress::running_state(view),
        _ => WaitState::Pending { done: 0, total: 1, message: String::new() },
    };
    progress::wait_until(client, WaitOptions { name: name.as_str(), path: &format!("{one}?watch=true"), timeout }, judge)
        .await
        .map(|(view, _)| view)
}

/// The maximum time to wait for a container to be removed after its foreground run failed or was interrupted.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(15);

/// Cleans up after a foreground run that failed or was interrupted, so that nothing keeps running. Removes the container if
/// `remove` is set; otherwise stops it and keeps it.
pub async fn abort_run(client: &Client, name: &Name, remove: bool) {
    let one = format!("{}/{name}", path::CONTAINERS);
    let Ok(view) = client.get::<ContainerView>(&one).await else { return };
    if remove {
        let _ = client.send::<(), ChangeSummary>(Method::DELETE, &format!("{one}?force=true"), &()).await;
        let _ = wait_until_removed(client, &view, REMOVE_TIMEOUT).await;
    } else if view.phase != Some(Phase::Failed) {
        let _ = client.send::<(), ChangeSummary>(Method::POST, &format!("{one}/stop"), &()).await;
        message::note(&format!("{name} is stopped, and kept: roost rm {name}"));
    }
}

/// Returns the shell-style exit code for a container that failed to start: 127 if its program was not found, 126 if it cannot be
/// executed, and 125 for any earlier failure. Returns `None` if the container did not fail to start.
pub async fn start_failure_code(client: &Client, name: &Name) -> Option<u8> {
    const SETUP_FAILED: u8 = 125;
    let view = client.get::<ContainerView>(&format!("{}/{name}", path::CONTAINERS)).await.ok()?;
    let code = view.exit_code.and_then(|code| u8::try_from(code).ok()).filter(|code| (SETUP_FAILED..=127).contains(code));
    (view.phase == Some(Phase::Failed)).then(|| code.unwrap_or(SETUP_FAILED))
}
