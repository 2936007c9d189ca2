//! `roost run` and `roost create`: create a container, after fetching its image if the cluster lacks it.

pub mod create_flags;
mod links;
pub mod positionals;

use super::{
    lifecycle::wait_until_removed,
    run::{
        create_flags::CreateFlags,
        positionals::{PositionalArgs, Positionals},
    },
};
use crate::{
    client::change::print_dry_run,
    docker::is_project_flag,
    launch::{Launcher, signal_exit_code},
    output::{self, message},
    pod_flags::TemplateArgs,
    progress::{self, WaitOptions, WaitState},
    terminal::{
        foreground::{self, ConsoleArgs, ForegroundContainer},
        interrupt::Interrupt,
    },
};
use api::{
    Error, Name, Result, Span, path,
    report::Phase,
    spec::{ContainerSpec, NetworkMode, Power},
    view::{ChangeSummary, ContainerRequest, ContainerView},
};
use clap::Args;
pub use dockermap::container::default_spec;
use std::{net::Ipv4Addr, sync::Arc, time::Duration};
use wire::client::Client;

/// Create and start a container
///
/// As in Docker, everything after the image is the command. You can put the name before the image instead of using --name; flags
/// may then also follow the image. With -it the container uses this terminal, and Ctrl-P Ctrl-Q detaches from it. The container's
/// exit code is passed through.
///
/// Example: roost run -d web nginx -p 8080:80
///
/// Example: roost run -it --rm debian bash
///
/// Example: echo hi | roost run -i --rm busybox cat
#[derive(Args)]
pub struct RunArgs {
    #[command(flatten)]
    pub subject: PositionalArgs,
    /// Run the container in the background, and return once it is running
    #[arg(short, long)]
    pub detach: bool,
    /// Remove the container when it exits
    #[arg(long)]
    pub rm: bool,
    #[command(flatten)]
    pub making: CreateFlags,
    #[command(flatten)]
    pub console: ConsoleArgs,
    #[command(flatten)]
    pub place: PlacementArgs,
    #[command(flatten)]
    pub template: TemplateArgs,
    /// Maximum time to wait for the image (default: no limit), and for the container to run (default: 5m)
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<Span>,
    /// Print what would change without changing it
    #[arg(long)]
    pub dry_run: bool,
}

/// The flags that choose a container's server and address.
#[derive(Args, Clone)]
pub struct PlacementArgs {
    /// Server to run the container on (default: chosen automatically)
    #[arg(long)]
    pub server: Option<Name>,
    /// IP address in the subnet of that server, or of the container's --network (default: chosen automatically)
    #[arg(long)]
    pub ip: Option<Ipv4Addr>,
}

/// Create a container without starting it
///
/// The name, image and command are given as in roost run.
///
/// Example: roost create s2:c1 debian/bookworm --type system
#[derive(Args)]
pub struct CreateArgs {
    #[command(flatten)]
    pub subject: PositionalArgs,
    #[command(flatten)]
    pub making: CreateFlags,
    #[command(flatten)]
    pub console: ConsoleArgs,
    #[command(flatten)]
    pub place: PlacementArgs,
    #[command(flatten)]
    pub template: TemplateArgs,
    /// Maximum time to wait for the image
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<Span>,
    /// Remove the container when it exits
    #[arg(long)]
    pub rm: bool,
    /// Print what would change without changing it
    #[arg(long)]
    pub dry_run: bool,
}

/// Parses `[server:]name`, and combines it with the value of `--server`. Fails if they name different servers. The name is
/// converted to a valid host name.
pub fn parse_server_and_name(name: &str, server_flag: Option<Name>) -> Result<(Option<Name>, Name)> {
    let (server, name) = match name.split_once(':') {
        Some((server, name)) => (Some(Name::parse("server", server)?), name),
        None => (None, name),
    };
    if let (Some(a), Some(b)) = (&server, &server_flag)
        && a != b
    {
        return Err(Error::usage(format!("two different servers are given: {a} and {b}")));
    }
    let plain = api::primitives::name::host_label(name);
    let parsed = Name::parse("container", &plain).or_else(|_| Name::parse("container", name))?;
    if plain != name {
        message::note(&format!("{name} is called {plain} here, because names must be valid host names; both names refer to it"));
    }
    Ok((server.or(server_flag), parsed))
}

/// Runs `roost create`.
pub async fn create(client: &Client, args: CreateArgs) -> Result<u8> {
    let subject = args.subject.resolve(client, "create", args.dry_run, &args.making).await?;
    let args = match reordered_command_line("create", &args.subject, &subject)? {
        Some(words) => crate::parse_create_args(words)?,
        None => args,
    };
    let (server, name) = parse_server_and_name(&subject.name, args.place.server)?;
    let mut template = args.template.template(&subject.image, subject.command)?;
    args.console.apply(&mut template, false);
    let spec = default_spec(name.clone(), template, Power::Off);
    let spec = with_address(ContainerSpec { server, remove_on_exit: args.rm, ..spec }, args.place.ip);
    let request = args.making.complete_request(client, ContainerRequest::new(spec, args.dry_run)).await?;
    let launcher = Launcher::new(client);
    let created = async {
        let changed = args.making.create(&launcher, &request, args.timeout).await?;
        if args.dry_run {
            return print_dry_run(&changed);
        }
        args.making.write_cidfile(&name)?;
        message::done(&format!("{name} created; start it: roost start {name}"));
        output::print(&format!("{name}\n")).map(|()| 0)
    };
    launcher.cancel_on_signal(created).await
}

/// Rebuilds the command line so that it can be parsed again, moving any flags that followed the image in front of the image.
/// Returns `None` if there were no such flags.
fn reordered_command_line(verb: &str, typed: &PositionalArgs, subject: &Positionals) -> Result<Option<Vec<String>>> {
    // The project was chosen before these flags were found.
    if subject.flags.iter().any(|flag| is_project_flag(flag)) {
        return Err(Error::usage("the project must be selected before the container's name"));
    }
    if let Some(word) = subject.command.first().filter(|word| is_project_flag(word))
        && !typed.words.iter().any(|word| word == "--")
    {
        message::note(&format!("{word} is passed to the container's program; to select a project, put it before {verb}"));
    }
    let head = ["roost", verb].map(str::to_owned);
    let flags = typed.flags.iter().chain(&subject.flags).cloned();
    let whole = head.into_iter().chain(flags).chain(["--".to_owned(), subject.image.clone()]);
    Ok((!subject.flags.is_empty()).then(|| whole.collect()))
}

/// Sets `ip` as the container's address in the default network. If the container is only in named networks, sets it in the first
/// of those instead.
fn with_address(mut spec: ContainerSpec, ip: Option<Ipv4Addr>) -> ContainerSpec {
    let template = Arc::make_mut(&mut spec.template);
    match template.attachments.first_mut() {
        Some(first) if template.network == NetworkMode::Attached => first.address = ip.or(first.address),
        _ => spec.address = ip,
    }
    spec
}

/// Runs `roost run`.
pub async fn run(client: &Client, args: RunArgs) -> Result<u8> {
    if !args.detach && !args.dry_run {
        args.console.check()?;
    }
    let subject = args.subject.resolve(client, "run", args.dry_run, &args.making).await?;
    let args = match reordered_command_line("run", &args.subject, &subject)? {
        Some(words) => crate::parse_run_args(words)?,
        None => args,
    };
    if !args.detach && !args.dry_run {
        args.console.check()?;
    }
    let (server, name) = parse_server_and_name(&subject.name, args.place.server.clone())?;
    let mut template = args.template.template(&subject.image, subject.command)?;
    args.console.apply(&mut template, !args.detach);
    let spec = default_spec(name.clone(), template, Power::On);
    let spec = with_address(ContainerSpec { server, remove_on_exit: args.rm, ..spec }, args.place.ip);
    let request = args.making.complete_request(client, ContainerRequest::new(spec, args.dry_run)).await?;
    let launcher = Launcher::new(client);
    let making = args.making.create(&launcher, &request, args.timeout);
    if args.dry_run {
        return print_dry_run(&making.await?);
    }
    args.making.write_cidfile(&name)?;
    let watch =
        StartWatch { name, remove: args.rm, timeout: args.timeout.map_or(DEFAULT_START_TIMEOUT, |timeout| timeout.duration()) };
    Attendance { console: args.console, detach: args.detach }.attend(&launcher, making, watch).await
}

/// Whether and how a command stays with the container that it starts.
pub struct Attendance {
    pub console: ConsoleArgs,
    pub detach: bool,
}

/// Runs a container whose settings come from another command, and returns the exit code.
pub async fn run_spec(client: &Client, mut spec: ContainerSpec, flags: &CreateFlags, how: Attendance) -> Result<u8> {
    how.console.apply(Arc::make_mut(&mut spec.template), !how.detach);
    let watch = StartWatch { name: spec.name.clone(), remove: spec.remove_on_exit, timeout: DEFAULT_START_TIMEOUT };
    let (launcher, request) = (Launcher::new(client), ContainerRequest::new(spec, false));
    how.attend(&launcher, flags.create(&launcher, &request, None), watch).await
}

impl Attendance {
    async fn attend(
        self,
        launcher: &Launcher<'_>,
        making: impl Future<Output = Result<ChangeSummary>>,
        watch: StartWatch,
    ) -> Result<u8> {
        if self.detach {
            launcher.cancel_on_signal(run_detached(launcher.client, making, watch)).await
        } else {
            run_in_foreground(launcher, making, watch, self.console).await
        }
    }
}

/// The settings for waiting until a new container has started, and for cleaning up if it does not.
struct StartWatch {
    name: Name,
    remove: bool,
    timeout: Duration,
}

impl StartWatch {
    async fn until(&self, client: &Client, judge: fn(&ContainerView) -> WaitState) -> Result<Option<ContainerView>> {
        let path = format!("{}/{}?watch=true", path::CONTAINERS, self.name);
        progress::wait_until(client, WaitOptions { name: self.name.as_str(), path: &path, timeout: self.timeout }, judge)
            .await
            .map(|(view, _)| view)
    }

    /// Handles an error while waiting for the start. If the container failed to start, prints the error and returns the matching
    /// exit code; otherwise returns the error. With `--rm`, removes the container if it failed to start or ran in the foreground
    /// (`attended`).
    async fn handle_failure(&self, client: &Client, error: Error, attended: bool) -> Result<u8> {
        let refused = foreground::start_failure_code(client, &self.name).await;
        if self.remove && (refused.is_some() || attended) {
            foreground::abort_run(client, &self.name, true).await;
        }
        let code = refused.ok_or_else(|| error.clone())?;
        message::error(&error);
        Ok(code)
    }
}

async fn run_detached(client: &Client, making: impl Future<Output = Result<ChangeSummary>>, watch: StartWatch) -> Result<u8> {
    making.await?;
    // As in Docker, a container that exits immediately still counts as started.
    let view = match watch.until(client, progress::started_state).await {
        Ok(view) => view,
        Err(error) => return watch.handle_failure(client, error, false).await,
    };
    progress::wait_for_health(client, view.as_ref()).await?;
    progress::wait_for_routes(client).await;
    match view {
        Some(view) if view.phase == Some(Phase::Running) => print_container_summary(client, &view).await,
        Some(view) => {
            let code = view.exit_code.map(|code| format!(" with {code}")).unwrap_or_default();
            message::note(&format!("{} has ended already{code}; see: roost logs {}", watch.name, watch.name));
        }
        None => {}
    }
    output::print(&format!("{}\n", watch.name)).map(|()| 0)
}

/// Runs a container in the foreground. A signal at any stage, even during creation, also stops or removes the container.
async fn run_in_foreground(
    launcher: &Launcher<'_>,
    making: impl Future<Output = Result<ChangeSummary>>,
    watch: StartWatch,
    console: ConsoleArgs,
) -> Result<u8> {
    let mut interrupt = Interrupt::listen()?;
    let (client, name) = (launcher.client, &watch.name);
    tokio::pin!(making);
    let left = tokio::select! {
        made = &mut making => made.map(|_| None)?,
        signal = interrupt.next() => Some(signal),
    };
    if let Some(signal) = left {
        abort_creation(launcher, making, &watch).await;
        return Ok(signal_exit_code(signal));
    }
    let begun = tokio::select! {
        // Check for a signal first, because the progress display also reacts to Ctrl-C.
        biased;
        signal = interrupt.next() => Err(signal),
        begun = watch.until(client, progress::started_state) => Ok(begun),
    };
    let view = match begun {
        Ok(Ok(view)) => view,
        Ok(Err(error)) => return watch.handle_failure(client, error, true).await,
        Err(signal) => {
            foreground::abort_run(client, name, watch.remove).await;
            return Ok(signal_exit_code(signal));
        }
    };
    let kind = view.as_ref().map(|view| view.kind).unwrap_or_default();
    let came =
        foreground::attach_until_exit(client, ForegroundContainer { name, kind, console: &console }, &mut interrupt).await?;
    // After a detach the container keeps running. With --rm, the cluster removes it when it exits.
    let Some(view) = view.filter(|_| came.ended) else { return Ok(came.code) };
    let settled = async {
        if watch.remove {
            return wait_until_removed(client, &view, watch.timeout).await;
        }
        // Wait until the cluster reports the exit, so that the next command sees it. The exit code is already known, so errors
        // are ignored.
        let path = format!("{}/{name}?watch=true", path::CONTAINERS);
        let _ =
            progress::wait_until(client, WaitOptions { name: name.as_str(), path: &path, timeout: EXIT_REPORT_TIMEOUT }, |now| {
                run_ended(&view, now)
            })
            .await;
        Ok(())
    };
    tokio::select! {
        biased;
        _ = interrupt.next() => {}
        settled = settled => settled?,
    }
    Ok(came.code)
}

/// Cancels the launch of a container whose image is still being fetched. Once the creation has begun it cannot be cancelled, so
/// this waits for it and then stops or removes the container.
async fn abort_creation(launcher: &Launcher<'_>, making: impl Future<Output = Result<ChangeSummary>>, watch: &StartWatch) {
    let is_created = tokio::select! {
        biased;
        true = launcher.cancel() => false,
        made = making => made.is_ok(),
    };
    if is_created {
        foreground::abort_run(launcher.client, &watch.name, watch.remove).await;
    }
}

/// The default for the maximum time to wait for a container to run.
const DEFAULT_START_TIMEOUT: Duration = Duration::from_secs(300);

/// The maximum time to wait for the cluster to report that a container has exited.
const EXIT_REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Reports whether the container has exited since it was in the state `then`. A container that has since restarted also counts.
fn run_ended(then: &ContainerView, now: &ContainerView) -> WaitState {
    let same = now.phase == Some(Phase::Running) && now.started == then.started;
    if same { WaitState::Pending { done: 0, total: 1, message: "ended".to_owned() } } else { WaitState::Reached }
}

/// Prints a container's server and address, with its first published port or its exit code.
pub async fn print_container_summary(client: &Client, view: &ContainerView) {
    let (Some(server), Some(address)) = (&view.server, view.address) else { return };
    if let Some(code) = view.exit_code.filter(|_| view.pid.is_none()) {
        return message::done(&format!("{} ran on {server} at {address} and ended with exit code {code}", view.name));
    }
    let mut line = format!("{} running on {server} at {address}", view.name);
    if let (Some(port), Ok(home)) =
        (view.publish.first(), client.get::<api::view::ServerView>(&format!("{}/{server}", path::SERVERS)).await)
    {
        let address = port.single_address().map_or(home.spec.address, Into::into);
        line.push_str(&format!(" · {}", port_url(address, port)));
    }
    message::done(&line);
}

/// Returns the URL of a published port. A TCP port is assumed to serve HTTP.
fn port_url(address: std::net::IpAddr, port: &api::spec::PublishedPort) -> String {
    let scheme = if port.protocol == api::spec::Protocol::Tcp { "http" } else { port.protocol.as_str() };
    format!("{scheme}://{}", std::net::SocketAddr::new(address, port.host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_tcp_port_is_shown_as_http() {
        let url = |protocol: &str| {
            let port = api::json::from_value(serde_json::json!({"host": 5353, "container": 53, "protocol": protocol})).unwrap();
            port_url([10, 0, 0, 1].into(), &port)
        };
        assert_eq!([url("tcp"), url("udp")], ["http://10.0.0.1:5353", "udp://10.0.0.1:5353"]);
    }
}
