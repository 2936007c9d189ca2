//! `roost sandbox`: runs a cluster of several servers on this machine, using namespaces and this same binary.

use crate::{
    SandboxRequest,
    commands::{promotion, up::block_on},
    print_output, print_progress,
    processes::daemon,
};
use api::{
    Error, Name, Result,
    cluster::{
        managers::{MAX_MEMBERS, MemberRole},
        server::Liveness,
    },
    path,
    resource::NetworkType,
    view::{ServerView, Token},
};
use sandbox::{Options, Sandbox, SandboxError};
use std::{
    ffi::OsString,
    os::unix::process::CommandExt,
    path::Path,
    process::{Child, Stdio},
    time::Duration,
};
use wire::client::Client;

/// How long to wait until all servers of a new sandbox are alive.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// The name of the sandbox that is used when the user names none.
const DEFAULT_NAME: &str = "default";
/// How often to check whether all servers are alive.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

fn options(sandbox: &str) -> Options {
    Options { name: sandbox.to_owned(), ..Options::default() }
}

fn failed(error: SandboxError) -> Error {
    error.into()
}

fn open(sandbox: &str) -> Result<Sandbox> {
    Sandbox::open(options(sandbox)).map_err(failed)
}

/// Opens the named sandbox. If the name is the default and only one sandbox exists, opens that one instead.
fn open_or_only(sandbox: &str) -> Result<Sandbox> {
    let mut all = Sandbox::list(Path::new(path::SANDBOX_DIR)).map_err(failed)?;
    match all.len() {
        1 if sandbox == DEFAULT_NAME => open(&all.remove(0).name),
        _ => open(sandbox),
    }
}

/// Runs a `roost sandbox` subcommand and returns the exit code.
pub fn run(request: SandboxRequest) -> Result<u8> {
    match request {
        SandboxRequest::Up { sandbox, servers, managers, workers, network, ipv6 } => {
            up(&sandbox, Size { servers, managers, workers }, network, ipv6)?
        }
        SandboxRequest::Down { sandbox } => down(&sandbox)?,
        SandboxRequest::List { json } => list(json)?,
        SandboxRequest::Enter { sandbox, server, command } => return enter(&sandbox, &server, command),
        SandboxRequest::Cut { sandbox, server } => open_or_only(&sandbox)?.cut_link(&server).map_err(failed)?,
        SandboxRequest::Heal { sandbox, server } => open_or_only(&sandbox)?.heal_link(&server).map_err(failed)?,
        SandboxRequest::Kill { sandbox, server } => open_or_only(&sandbox)?.kill(&server).map_err(failed)?,
        SandboxRequest::Start { sandbox, server } => power_on(&open_or_only(&sandbox)?, &server).map_err(failed)?,
        SandboxRequest::Slow { sandbox, server, delay, loss } => {
            if !(0.0..=100.0).contains(&loss) {
                return Err(Error::usage(format!("{loss} is not a valid packet loss: use 0 to 100 percent")));
            }
            open_or_only(&sandbox)?.slow_link(&server, delay.duration(), loss).map_err(failed)?;
        }
    }
    Ok(0)
}

/// The number of a sandbox's servers, and how many of them are managers and workers.
#[derive(Clone, Copy)]
struct Size {
    servers: u16,
    managers: u16,
    workers: u16,
}

impl Size {
    /// Returns the servers that become managers after the first. Fails if the number of managers is impossible.
    fn further_managers(self) -> Result<Vec<Name>> {
        let Self { servers, managers, workers } = self;
        if !(1..=MAX_MEMBERS).contains(&usize::from(managers)) {
            return Err(Error::usage(format!("a cluster has 1 to {MAX_MEMBERS} managers, not {managers}")));
        }
        if managers > servers.max(1) {
            return Err(Error::usage(format!("{managers} managers need at least {managers} servers, not {servers}")));
        }
        if workers > servers.saturating_sub(managers) {
            return Err(Error::usage(format!("{servers} servers are too few for the managers and {workers} workers")));
        }
        (2..=managers).map(|n| Name::parse("server", &format!("s{n}"))).collect()
    }
}

/// Creates a sandbox and starts its cluster. On failure, it removes the sandbox and adds the servers' last log lines to the
/// error.
fn up(name: &str, size: Size, network: NetworkType, ipv6: bool) -> Result<()> {
    let (servers, managers) = (size.servers, size.further_managers()?);
    if !managers.is_empty() {
        // The servers share this machine's programs, and have no route to a package mirror.
        crate::member::program::install()?;
    }
    let started = base::env::instant();
    let sandbox = Sandbox::create(options(name), servers).map_err(failed)?;
    match create_cluster(&sandbox, size, network, ipv6).and_then(|()| promote(&sandbox, &managers, servers)) {
        Ok(()) => {
            let all: Vec<_> = (1..=servers).map(|n| format!("s{n}")).collect();
            let which =
                if name == DEFAULT_NAME { String::new() } else { format!("; always with --name {name} before the server") };
            print_progress(&format!(
                "{} in namespaces on this machine, {:.1} s     (use them: roost ls, roost sandbox enter s2; break them: roost sandbox kill s2{which})",
                all.join(" "),
                started.elapsed().as_secs_f32()
            ));
            Ok(())
        }
        Err(error) => {
            let logs = last_log_lines(&sandbox, servers);
            let _ = sandbox.down();
            let mut error = error;
            error.details.extend(logs);
            Err(error)
        }
    }
}

/// Returns the last log lines of every server, as details for an error.
fn last_log_lines(sandbox: &Sandbox, servers: u16) -> Vec<String> {
    let mut out = Vec::new();
    for server in (1..=servers).map(|n| format!("s{n}")) {
        for part in ["manager", "store", "agent", "daemon"] {
            let file = sandbox.server_dir(&server).join(format!("lib/log/{part}.log"));
            let text = std::fs::read_to_string(file).unwrap_or_default();
            out.extend(text.lines().rev().take(2).map(|line| format!("{server} {part}: {line}")));
        }
    }
    out
}

fn words(line: &str) -> Vec<OsString> {
    line.split(' ').map(OsString::from).collect()
}

fn create_cluster(sandbox: &Sandbox, size: Size, network: NetworkType, ipv6: bool) -> Result<()> {
    let Size { servers, workers, .. } = size;
    let own =
        std::env::current_exe().map_err(|error| Error::failed(format!("this program's own path cannot be found: {error}")))?;
    let own = own.display().to_string();
    for n in 1..=servers {
        sandbox.set_boot(&format!("s{n}"), &[OsString::from(&own), OsString::from("daemon")]).map_err(failed)?;
    }
    let ipv6 = if ipv6 { " --ipv6" } else { "" };
    let found = format!("{own} up -d --name s1 --cluster sandbox --advertise 10.200.0.1 --network {network}{ipv6}");
    let first = start(sandbox, "s1", words(&found))?;
    wait_for_success("s1", first)?;
    let client = Client::unix(sandbox.socket("s1"));
    let token: Token = block_on(client.send(http::Method::POST, path::TOKENS, &serde_json::json!({ "uses": servers })))?;
    let token = token.token.unwrap_or_default();
    let joining: Vec<_> = (2..=servers)
        .map(|n| {
            let server = format!("s{n}");
            let rights = if n > servers - workers { " --worker" } else { "" };
            start(sandbox, &server, words(&format!("{own} join {token} --name {server} --advertise 10.200.0.{n}{rights}")))
                .map(|child| (server, child))
        })
        .collect::<Result<_>>()?;
    for (server, child) in joining {
        wait_for_success(&server, child)?;
    }
    block_on(wait_until_alive(&client, servers))
}

fn promote(sandbox: &Sandbox, managers: &[Name], servers: u16) -> Result<()> {
    if managers.is_empty() {
        return Ok(());
    }
    let client = Client::unix(sandbox.socket("s1"));
    block_on(async {
        promotion::promote(&client, managers, MemberRole::Manager).await?;
        // The conversion of the store has restarted the leader.
        wait_until_alive(&client, servers).await
    })
}

fn start(sandbox: &Sandbox, server: &str, argv: Vec<OsString>) -> Result<Child> {
    let mut command = sandbox.command(server, &argv).map_err(failed)?;
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    command.spawn().map_err(|error| Error::failed(format!("{server} cannot be started: {error}")))
}

fn wait_for_success(server: &str, child: Child) -> Result<()> {
    let output = child.wait_with_output().map_err(|error| Error::failed(format!("{server} was lost: {error}")))?;
    if output.status.success() {
        return Ok(());
    }
    let text = String::from_utf8_lossy(&output.stderr);
    let mut error = Error::failed(format!("server {server} did not start"));
    error.details.extend(text.lines().map(str::to_owned));
    Err(error)
}

async fn wait_until_alive(client: &Client, servers: u16) -> Result<()> {
    let started = base::env::instant();
    loop {
        let all: Vec<ServerView> = client.get(path::SERVERS).await?;
        let there = all.iter().filter(|server| server.liveness == Liveness::Alive).count();
        if there >= usize::from(servers) {
            return Ok(());
        }
        if started.elapsed() > READY_TIMEOUT {
            return Err(Error::failed(format!("only {there} of {servers} servers came up")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Powers a server on. If it is already on but its daemon has exited, starts a new daemon.
fn power_on(sandbox: &Sandbox, server: &str) -> Result<(), SandboxError> {
    let lock = sandbox.server_dir(server).join("lib").join(daemon::LOCK_FILE);
    match sandbox.start(server) {
        Err(SandboxError::On(_)) if daemon::lock_owner(&lock).is_none() => sandbox.boot(server),
        other => other,
    }
}

fn down(name: &str) -> Result<()> {
    open(name)?.down().map_err(failed)?;
    print_progress(&format!("sandbox {name} is gone"));
    Ok(())
}

fn list(json: bool) -> Result<()> {
    let all = Sandbox::list(Path::new(path::SANDBOX_DIR)).map_err(failed)?;
    if json {
        let text = serde_json::to_string_pretty(&all).map_err(|error| Error::failed(error.to_string()))?;
        return print_output(&format!("{text}\n"));
    }
    let mut table = vec![format!("{:<12}{:<8}{:<8}{:<14}PID\n", "SANDBOX", "SERVER", "STATE", "ADDRESS")];
    for sandbox in all {
        for server in &sandbox.servers {
            let state =
                api::json::to_value(server.state).ok().and_then(|value| value.as_str().map(str::to_owned)).unwrap_or_default();
            let pid = server.init.map_or_else(|| "-".to_owned(), |pid| pid.to_string());
            let (name, address) = (&sandbox.name, server.address.to_string());
            table.push(format!("{name:<12}{:<7} {state:<8}{address:<14}{pid}\n", server.name));
        }
        if let Some(why) = &sandbox.broken {
            let name = &sandbox.name;
            table.push(format!("{name:<12}broken: {why}; remove it: roost sandbox down --name {name}\n"));
        }
    }
    print_output(&table.concat())
}

/// Replaces this process with a command that runs on a sandbox server. Returns only if that fails.
fn enter(sandbox: &str, server: &str, command: Vec<String>) -> Result<u8> {
    let mut argv: Vec<OsString> = command.into_iter().map(OsString::from).collect();
    if argv.is_empty() {
        argv.push(std::env::var_os("SHELL").unwrap_or_else(|| OsString::from("/bin/sh")));
    }
    let mut command = open_or_only(sandbox)?.command(server, &argv).map_err(failed)?;
    // A socket path of the host does not exist inside the server, where the default socket is the right one.
    if std::env::var_os("ROOST_SOCKET").is_some_and(|socket| std::path::Path::new(&socket).starts_with(api::path::SANDBOX_DIR)) {
        command.env_remove("ROOST_SOCKET");
    }
    Err(Error::failed(format!("cannot enter {server}: {}", command.exec())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_managers_must_fit_the_servers_and_the_limit() {
        let further = |servers, managers| Size { servers, managers, workers: 0 }.further_managers().ok().map(|names| names.len());
        assert_eq!([further(3, 1), further(3, 3), further(9, 7)], [Some(0), Some(2), Some(6)]);
        assert_eq!([further(3, 0), further(2, 3), further(9, 8)], [None; 3]);
    }
}
