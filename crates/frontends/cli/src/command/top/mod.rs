//! The terminal console of `roost top`. An action runs its command line as a child process, so what is shown is what runs.

mod feed;
mod lists;
mod paging;
mod state;
#[cfg(test)]
mod tests;
mod tty;
mod view;

use crate::{
    client::connect,
    parser::flags::Global,
    terminal::{self, interrupt::Interrupt},
};
use api::{Error, Name, Result, project};
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use lists::Query;
use state::{Effect, Input, Key, State};
use std::{io, pin::pin, process::Stdio, time::Duration};
use tokio::{
    process::Command,
    signal::unix::{SignalKind, signal},
    sync::{mpsc, watch},
};
use wire::client::Client;

/// The pause between two updates of the details or the log.
const PAGE_INTERVAL: Duration = Duration::from_secs(1);

/// Runs the console until the user quits or a signal arrives, and returns the exit code.
pub async fn run(client: &Client, global: &Global) -> Result<u8> {
    // The usual warning would be printed across the screen. The header shows it instead.
    client.ignore_stale_answers();
    let launcher = Launcher { client, context: connect::selected_context(global)? };
    let (mut feed, mut state) = (feed::Feed::default(), State { flags: global_flags(global), ..State::default() });
    state.update(Input::Snapshot(feed.fetch(client, &Query::default()).await?));
    let mut interrupt = Interrupt::listen()?;
    let (sender, updates) = mpsc::channel(1);
    let (query, wanted) = watch::channel(state.query());
    tokio::select! {
        number = interrupt.next() => Ok(u8::try_from(128 + number).unwrap_or(1)),
        () = feed.follow(client, sender, wanted) => Ok(0),
        ended = interact(state, &launcher, updates, &query) => {
            ended.map(|()| 0).map_err(|error| Error::failed(format!("cannot use the terminal: {error}")))
        }
    }
}

fn global_flags(global: &Global) -> Vec<String> {
    let valued = [
        global.socket.as_ref().map(|path| ["--socket".to_owned(), path.display().to_string()]),
        global.context.as_ref().map(|name| ["--context".to_owned(), name.to_string()]),
        global.project.as_ref().map(|name| ["--project".to_owned(), name.to_string()]),
    ];
    valued.into_iter().flatten().flatten().chain(global.all_projects.then(|| "--all-projects".to_owned())).collect()
}

async fn interact(
    mut state: State,
    launcher: &Launcher<'_>,
    mut updates: mpsc::Receiver<Input>,
    query: &watch::Sender<Query>,
) -> io::Result<()> {
    let has_colour = std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty());
    let mut suspended = signal(SignalKind::from_raw(nix::libc::SIGTSTP))?;
    let (mut resized, mut tty) = (signal(SignalKind::window_change())?, tty::Tty::open()?);
    let mut page = pin!(feed::page(launcher.client, None, Duration::ZERO));
    let mut actions = FuturesUnordered::new();
    loop {
        query.send_if_modified(|sent| std::mem::replace(sent, state.query()) != *sent);
        let (columns, rows) = terminal::size();
        state.update(Input::Height(rows));
        tty.show(view::draw(&state, columns, has_colour))?;
        let inputs: Vec<Input> = tokio::select! {
            keys = tty.keys() => keys?.into_iter().map(Input::Key).collect(),
            Some(update) = updates.recv() => vec![update],
            Some(outcome) = actions.next() => vec![outcome],
            lines = &mut page => {
                page.set(feed::page(launcher.client, state.source(), PAGE_INTERVAL));
                vec![lines]
            }
            _ = suspended.recv() => vec![Input::Key(Key::Suspend)],
            _ = resized.recv() => Vec::new(),
        };
        for input in inputs {
            match state.update(input) {
                None => {}
                Some(Effect::Quit) => return Ok(()),
                Some(Effect::Suspend) => {
                    tty.suspend()?;
                    break;
                }
                Some(Effect::Load) => page.set(feed::page(launcher.client, state.source(), Duration::ZERO)),
                Some(Effect::Run(words)) => actions.push(launcher.run(words, false)),
                Some(Effect::Shell(words)) => {
                    tty.leave(&view::as_text(&state.command))?;
                    state.update(launcher.run(words, true).await);
                    tty.resume()?;
                    // The remaining keys were typed for the shell.
                    break;
                }
            }
        }
    }
}

/// Runs commands on the console's cluster and project, even if the current context has changed since it started.
struct Launcher<'a> {
    client: &'a Client,
    context: Option<Name>,
}

impl Launcher<'_> {
    async fn run(&self, words: Vec<String>, has_terminal: bool) -> Input {
        let outcome = self.outcome(&words, has_terminal).await;
        Input::Finished { words, outcome: outcome.unwrap_or_else(|error| format!("cannot run the command: {error}")) }
    }

    async fn outcome(&self, words: &[String], has_terminal: bool) -> io::Result<String> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(words).stderr(Stdio::piped()).kill_on_drop(has_terminal);
        command.envs(
            self.client.project().map(|name| ("ROOST_PROJECT", if name == project::ALL { project::DEFAULT } else { name })),
        );
        command.envs(self.client.socket().map(|path| ("ROOST_SOCKET", path)));
        command.envs(self.context.as_ref().map(|name| ("ROOST_CONTEXT", name.as_str())));
        if !has_terminal {
            command.stdin(Stdio::null()).stdout(Stdio::piped());
        }
        let output = command.spawn()?.wait_with_output().await?;
        let status = output.status.code().map_or_else(|| output.status.to_string(), |code| format!("exit code {code}"));
        let printed = [output.stderr, output.stdout].concat();
        Ok(format!("{status}   {}", Vec::from_iter(String::from_utf8_lossy(&printed).split_whitespace()).join(" ")))
    }
}
