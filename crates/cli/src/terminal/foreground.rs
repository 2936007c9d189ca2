//! A container run in the foreground: its program joined with this terminal, or with these pipes.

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

/// Longest run in the foreground whose output is not seen any more: a week, after which only the watching ends.
const MAX_EXIT_WAIT: Duration = Duration::from_secs(7 * 24 * 3600);

/// The way to a container's program.
#[derive(Args, Clone)]
pub struct ConsoleArgs {
    /// Keep its standard input open: in the foreground it is this command's
    #[arg(short, long)]
    pub interactive: bool,
    /// Give it a terminal: in the foreground it is this one
    #[arg(short, long)]
    pub tty: bool,
    /// Keys that detach from it, instead of ctrl-p,ctrl-q
    #[arg(long, value_name = "KEYS")]
    pub detach_keys: Option<DetachKeys>,
    /// Show only this of it in the foreground, and send input: stdin, stdout, stderr
    #[arg(short, long, value_enum, value_name = "STREAM", action = ArgAction::Append)]
    pub attach: Vec<StreamArg>,
    /// Whether signals to this command reach the program
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true", action = ArgAction::Set, hide_default_value = true)]
    pub sig_proxy: bool,
}

/// A stream of a program.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum StreamArg {
    /// What it reads
    #[value(name = "stdin", alias = "STDIN")]
    Input,
    /// What it says
    #[value(name = "stdout", alias = "STDOUT")]
    Output,
    /// What it complains of
    #[value(name = "stderr", alias = "STDERR")]
    Errors,
}

impl ConsoleArgs {
    /// In the foreground a terminal can only be typed to where there is one.
    pub fn check(&self) -> Result<()> {
        if self.tty && self.interactive { terminal::require_tty() } else { Ok(()) }
    }

    /// Gives the template's program what is asked for. `attended`: in the foreground.
    pub fn apply(&self, template: &mut PodTemplate, attended: bool) {
        let foreground = attended.then(|| Foreground { size: self.tty.then(terminal::size) });
        if let Some(main) = template.containers.first_mut() {
            (main.terminal, main.stdin, main.foreground) = (self.tty, self.takes_input(), foreground);
        }
    }

    fn takes_input(&self) -> bool {
        self.interactive || self.attach.contains(&StreamArg::Input)
    }

    /// Streams that are not to be shown, when only some are asked for.
    fn muted(&self) -> [bool; 2] {
        [StreamArg::Output, StreamArg::Errors].map(|stream| !self.attach.is_empty() && !self.attach.contains(&stream))
    }
}

/// What a run in the foreground came to.
pub struct ForegroundResult {
    /// Exit code of this command.
    pub code: u8,
    /// Its program has ended; else only the watching has.
    pub ended: bool,
}

/// What runs in the foreground.
#[derive(Clone, Copy)]
pub struct ForegroundContainer<'a> {
    /// Of its container.
    pub name: &'a Name,
    /// An application hears signals; a system is asked to stop.
    pub kind: ContainerKind,
    /// The way to it.
    pub console: &'a ConsoleArgs,
}

/// Signals to this command that are passed on in good faith. Whoever sends another one wants an end.
const MAX_FORWARDED_SIGNALS: u32 = 2;

/// Joins its program with this terminal or these pipes until it ends, and gives its exit code. Signals that would end this command go to the
/// program, which may end in its own way.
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
            Err(error.hint(format!("if {name} still runs, back to it: roost attach {name}")))
        }
        // The way to its output broke off; how it ends is known all the same, unless it is removed with it.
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

/// Not by the stream, where they would wait behind what the program does not read.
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

/// Waits for its end without its output.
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

/// Longest wait for something to be gone that nobody waits for any more.
const REMOVE_TIMEOUT: Duration = Duration::from_secs(15);

/// A run that comes to nothing leaves nothing that runs: what goes with its program is removed, and the rest is stopped and kept.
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

/// Exit code of what could not be started, as a shell has it: 127, its program is not there; 126, it cannot be executed; 125, anything
/// before that. None: that is not what went wrong.
pub async fn start_failure_code(client: &Client, name: &Name) -> Option<u8> {
    const SETUP_FAILED: u8 = 125;
    let view = client.get::<ContainerView>(&format!("{}/{name}", path::CONTAINERS)).await.ok()?;
    let code = view.exit_code.and_then(|code| u8::try_from(code).ok()).filter(|code| (SETUP_FAILED..=127).contains(code));
    (view.phase == Some(Phase::Failed)).then(|| code.unwrap_or(SETUP_FAILED))
}
