//! `roost start`: starts containers that were created or have stopped.

use super::{
    exec_attach::{self, AttachArgs},
    lifecycle::{self, Action, PowerArgs},
    logs::{self, LogsArgs},
};
use crate::{
    output,
    parser::{flags::ChangeArgs, time::TimeArg},
    progress::{self, WaitOptions, WaitState},
    terminal::DetachKeys,
};
use api::{Error, Kind, Result, path, view::ContainerView};
use clap::Args;
use std::time::Duration;
use wire::client::Client;

/// The maximum time to wait for the cluster to report a container's exit code.
const EXIT_REPORT_TIMEOUT: Duration = Duration::from_secs(10);

/// Start stopped containers
///
/// Example: roost start s2:c1 c2
#[derive(Args)]
pub struct StartArgs {
    /// The containers, as [server:]name
    #[arg(required = true)]
    pub targets: Vec<String>,
    /// Print the container's output until it exits, and exit with its exit code
    #[arg(short, long)]
    pub attach: bool,
    /// Attach to the container, including its standard input
    #[arg(short, long)]
    pub interactive: bool,
    /// Key sequence for detaching (default: ctrl-p,ctrl-q)
    #[arg(long, value_name = "KEYS")]
    pub detach_keys: Option<DetachKeys>,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Runs `roost start`. With `--attach` or `--interactive`, returns the container's exit code.
pub async fn start(client: &Client, args: StartArgs) -> Result<u8> {
    let StartArgs { targets, attach, interactive, detach_keys, change } = args;
    let watched = match &targets[..] {
        _ if !attach && !interactive || change.dry_run => None,
        [one] => Some(one.clone()),
        _ => return Err(Error::usage("only one container can be attached to at a time").hint("name one, or leave out -a and -i")),
    };
    let verb = if watched.is_some() { Action::StartAttached } else { Action::Start };
    let code = lifecycle::power(client, PowerArgs { targets, change }, verb).await?;
    let Some(target) = watched.filter(|_| code == 0) else { return Ok(code) };
    if interactive {
        match exec_attach::attach(client, AttachArgs { target: target.clone(), no_stdin: false, detach_keys }).await {
            // The container exited before this command could attach, so read its output from the log.
            Err(error) if error.kind == Kind::Conflict => {}
            other => return other,
        }
    }
    // Read the output from the log, which also has the lines written before this command could attach.
    let one = format!("{}/{}", path::CONTAINERS, path::segment(&target));
    let begun = client.get::<ContainerView>(&one).await?.started;
    let logs = LogsArgs {
        targets: vec![target.clone()],
        follow: true,
        previous: false,
        ignores_stacks: true,
        tail: None,
        since: begun.map(TimeArg),
        until: None,
        grep: None,
        container: None,
        details: false,
        timestamps: false,
        output: output::Format::Table,
    };
    logs::logs(client, logs).await?;
    // The log stream ends before the cluster has received the exit code.
    let known = |view: &ContainerView| match view.started == begun && view.exit_code.is_none() {
        true => WaitState::Pending { done: 0, total: 1, message: "ending".to_owned() },
        false => WaitState::Reached,
    };
    let (ended, _) = progress::wait_until(
        client,
        WaitOptions { name: &target, path: &format!("{one}?watch=true"), timeout: EXIT_REPORT_TIMEOUT },
        known,
    )
    .await?;
    let code = ended.and_then(|view| view.exit_code);
    Ok(code.and_then(|code| u8::try_from(code & 0xff).ok()).unwrap_or_default())
}
