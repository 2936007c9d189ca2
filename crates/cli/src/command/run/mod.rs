//! `run` and `create`: a container is made, from an image that is had first where it is missing.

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
    command::image,
    output::{self, message},
    pod_flags::TemplateArgs,
    progress::{self, WaitOptions, WaitState},
    terminal::{
        foreground::{self, ConsoleArgs, ForegroundContainer},
        interrupt::Interrupt,
    },
};
use api::{
    Error, Name, Reason, Result, Span, Timestamp, path,
    report::Phase,
    spec::{ContainerSpec, NetworkMode, Offers, PodTemplate, Power},
    view::{ChangeSummary, ContainerRequest, ContainerView},
};
use clap::Args;
use http::Method;
use std::{cell::Cell, net::Ipv4Addr, sync::Arc, time::Duration};
use wire::client::Client;

/// Create and start a container
///
/// Everything behind the image is the command, as in docker. The name may stand before the image instead of behind --name; then flags may
/// follow the image. With -it the program has this terminal, and Ctrl-P Ctrl-Q detaches from it. The program's exit code is passed through.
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
    /// Come back once it runs
    #[arg(short, long)]
    pub detach: bool,
    /// Remove it when its program ends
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
    /// Wait no longer than this for its image, and for it to run: 5m for the latter when absent
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<Span>,
    /// Only say what would change
    #[arg(long)]
    pub dry_run: bool,
}

/// Where a container goes.
#[derive(Args, Clone)]
pub struct PlacementArgs {
    /// Server to put it on; chosen when absent
    #[arg(long)]
    pub server: Option<Name>,
    /// Address inside that server's subnet, or that of its --network; chosen when absent
    #[arg(long)]
    pub ip: Option<Ipv4Addr>,
}

/// Create a container without starting it
///
/// Name, image and command as in roost run.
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
    /// Wait no longer than this for its image
    #[arg(long, value_name = "DURATION")]
    pub timeout: Option<Span>,
    /// Remove it when its program ends
    #[arg(long)]
    pub rm: bool,
    /// Only say what would change
    #[arg(long)]
    pub dry_run: bool,
}

/// `[server:]name`, with `--server` as the other way to say the same.
pub fn parse_server_and_name(name: &str, server_flag: Option<Name>) -> Result<(Option<Name>, Name)> {
    let (server, name) = match name.split_once(':') {
        Some((server, name)) => (Some(Name::parse("server", server)?), name),
        None => (None, name),
    };
    if let (Some(a), Some(b)) = (&server, &server_flag)
        && a != b
    {
        return Err(Error::usage(format!("the server is said twice: {a} and {b}")));
    }
    let plain = api::primitives::name::host_label(name);
    let parsed = Name::parse("container", &plain).or_else(|_| Name::parse("container", name))?;
    if plain != name {
        message::note(&format!("{name} is called {plain} here, for names are those of hosts; both lead to it"));
    }
    Ok((server.or(server_flag), parsed))
}

/// `roost create`.
pub async fn create(client: &Client, args: CreateArgs) -> Result<u8> {
    let subject = args.subject.resolve(client, "create", args.dry_run, &args.making).await?;
    let args = match reordered_command_line("create", &args.subject, &subject) {
        Some(words) => crate::parse_create_args(words)?,
        None => args,
    };
    let (server, name) = parse_server_and_name(&subject.name, args.place.server)?;
    let mut template = args.template.template(&subject.image, subject.command)?;
    args.console.apply(&mut template, false);
    let spec = default_spec(name.clone(), template, Power::Off);
    let spec = with_address(ContainerSpec { server, remove_on_exit: args.rm, ..spec }, args.place.ip);
    let request = args.making.complete_request(client, ContainerRequest { spec, dry_run: args.dry_run }).await?;
    let changed = create_container(client, CreateRequest { request, timeout: args.timeout }, &Cell::default()).await?;
    if args.dry_run {
        return print_dry_run(&changed);
    }
    args.making.write_cidfile(&name)?;
    message::done(&format!("{name} made; start it: roost start {name}"));
    output::print(&format!("{name}\n")).map(|()| 0)
}

/// The same command with the flags that stood behind its image among the others; None if there were none.
fn reordered_command_line(verb: &str, typed: &PositionalArgs, subject: &Positionals) -> Option<Vec<String>> {
    let head = ["roost", verb].map(str::to_owned);
    let flags = typed.flags.iter().chain(&subject.flags).cloned();
    let whole = head.into_iter().chain(flags).chain(["--".to_owned(), subject.image.clone()]);
    (!subject.flags.is_empty()).then(|| whole.collect())
}

fn default_spec(name: Name, template: PodTemplate, power: Power) -> ContainerSpec {
    ContainerSpec {
        name,
        template: Arc::new(template),
        server: None,
        address: None,
        power,
        restarts: 0,
        grace: None,
        avoid: Vec::new(),
        hosts: Vec::new(),
        offers: Offers::default(),
        remove_on_exit: false,
        created: Timestamp(0),
    }
}

/// With a wished address: in the cluster's network, or in the first of those it is in instead.
fn with_address(mut spec: ContainerSpec, ip: Option<Ipv4Addr>) -> ContainerSpec {
    let template = Arc::make_mut(&mut spec.template);
    match template.attachments.first_mut() {
        Some(first) if template.network == NetworkMode::Attached => first.address = ip.or(first.address),
        _ => spec.address = ip,
    }
    spec
}

/// A container that is asked for.
struct CreateRequest {
    request: ContainerRequest,
    /// Longest wait for its image.
    timeout: Option<Span>,
}

/// Makes it; an image that is not in the cluster is pulled, or made from packages, first.
///
/// `fetching` says whether that is under way.
async fn create_container(
    client: &Client,
    CreateRequest { request, timeout }: CreateRequest,
    fetching: &Cell<bool>,
) -> Result<ChangeSummary> {
    let first = client.send(Method::POST, path::CONTAINERS, &request).await;
    let image = request.spec.template.containers.first().map(|c| c.image.name.clone()).unwrap_or_default();
    let made = match first {
        Err(error) if error.reason == Some(Reason::NoImage) => {
            if request.dry_run {
                return Ok(image::dry_run_with_missing_image(&image, format!("make container {}", request.spec.name)));
            }
            fetching.set(true);
            let obtained = image::fetch_missing(client, &image, request.spec.server.as_ref(), error);
            match timeout {
                Some(timeout) => tokio::time::timeout(timeout.duration(), obtained)
                    .await
                    .map_err(|_| image_timeout_error(&image, timeout))??,
                None => obtained.await?,
            }
            fetching.set(false);
            client.send(Method::POST, path::CONTAINERS, &request).await
        }
        other => other,
    };
    if let (Ok(changed), false) = (&made, request.dry_run) {
        message::warnings(changed);
    }
    made
}

fn image_timeout_error(image: &str, timeout: Span) -> Error {
    Error::not_placed(format!("image {image} was not there after {timeout}"))
}

/// `roost run`.
pub async fn run(client: &Client, args: RunArgs) -> Result<u8> {
    if !args.detach && !args.dry_run {
        args.console.check()?;
    }
    let subject = args.subject.resolve(client, "run", args.dry_run, &args.making).await?;
    let args = match reordered_command_line("run", &args.subject, &subject) {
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
    let request = args.making.complete_request(client, ContainerRequest { spec, dry_run: args.dry_run }).await?;
    let wanted = CreateRequest { request, timeout: args.timeout };
    if args.dry_run {
        return print_dry_run(&create_container(client, wanted, &Cell::default()).await?);
    }
    args.making.write_cidfile(&name)?;
    let watch =
        StartWatch { name, remove: args.rm, timeout: args.timeout.map_or(DEFAULT_START_TIMEOUT, |timeout| timeout.duration()) };
    if args.detach {
        run_detached(client, wanted, watch).await
    } else {
        run_in_foreground(client, wanted, watch, args.console).await
    }
}

/// What is waited for, how long, and what becomes of it.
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

    /// What could not be started: says why, and gives the exit code of that.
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

async fn run_detached(client: &Client, wanted: CreateRequest, watch: StartWatch) -> Result<u8> {
    create_container(client, wanted, &Cell::default()).await?;
    // A program may be quick. As in docker it was started all the same, however soon it is looked at.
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

/// In the foreground: whatever ends this command, from the first moment on, ends what it has begun.
async fn run_in_foreground(client: &Client, wanted: CreateRequest, watch: StartWatch, console: ConsoleArgs) -> Result<u8> {
    let mut interrupt = Interrupt::listen()?;
    let (name, fetching) = (&watch.name, Cell::default());
    let making = create_container(client, wanted, &fetching);
    tokio::pin!(making);
    let left = tokio::select! {
        made = &mut making => made.map(|_| None)?,
        signal = interrupt.next() => Some(signal),
    };
    if let Some(signal) = left {
        // What is asked for cannot be taken back: if it is made, it goes again. Nothing is made before its image is there.
        if !fetching.get() && making.await.is_ok() {
            foreground::abort_run(client, name, watch.remove).await;
        }
        return Ok(signal_exit_code(signal));
    }
    let begun = tokio::select! {
        // First, since the watching hears Ctrl-C as well.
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
    // One that was left runs on, and goes when it has ended.
    let Some(view) = view.filter(|_| came.ended) else { return Ok(came.code) };
    let settled = async {
        if watch.remove {
            return wait_until_removed(client, &view, watch.timeout).await;
        }
        // The next command finds it ended. How it ended is known already, so that nothing fails by this.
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

/// Longest wait for a container to run, unless somebody says another.
const DEFAULT_START_TIMEOUT: Duration = Duration::from_secs(300);

/// Exit code of who was ended by a signal.
fn signal_exit_code(signal: i32) -> u8 {
    u8::try_from(128 + signal).unwrap_or(1)
}

/// Longest wait for the cluster to know that a program has ended.
const EXIT_REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Ended, and perhaps started again.
fn run_ended(then: &ContainerView, now: &ContainerView) -> WaitState {
    let same = now.phase == Some(Phase::Running) && now.started == then.started;
    if same { WaitState::Pending { done: 0, total: 1, message: "ended".to_owned() } } else { WaitState::Reached }
}

/// Says where it runs.
pub async fn print_container_summary(client: &Client, view: &ContainerView) {
    let (Some(server), Some(address)) = (&view.server, view.address) else { return };
    if let Some(code) = view.exit_code.filter(|_| view.pid.is_none()) {
        return message::done(&format!("{} ran on {server} at {address} and ended with exit code {code}", view.name));
    }
    let mut line = format!("{} running on {server} at {address}", view.name);
    if let (Some(port), Ok(home)) =
        (view.publish.first(), client.get::<api::view::ServerView>(&format!("{}/{server}", path::SERVERS)).await)
    {
        let address = port.address.map_or(home.spec.address, Into::into);
        line.push_str(&format!(" · http://{address}:{}", port.host));
    }
    message::done(&line);
}
