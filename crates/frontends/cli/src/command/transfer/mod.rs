//! `roost move`, `push`, `pull` and `transfer`: move and copy containers between servers. As in Docker, `push` and `pull` also
//! accept images.

mod wait;

use super::{image, volume::relocate};
use crate::{
    client::change::{Route, print_dry_run, send_dry_run},
    output::{Column, ListArgs, column, message, or_dash, wide},
    parser::flags::DryRunArgs,
    resource,
};
use api::{
    Bytes, Error, Kind, Name, Result, Span, Target,
    cluster::transfer::{TransferAccepted, TransferRequest, TransferState, TransferView},
    path,
    view::ChangeSummary,
};
use clap::{Args, Subcommand};
use http::Method;
use serde::de::IgnoredAny;
use wire::client::Client;

/// The default for the maximum time to wait for a transfer.
const DEFAULT_TIMEOUT: Span = Span::seconds(86_400);

#[derive(Subcommand)]
#[command(defer = true)]
pub enum TransferCommands {
    Move(MoveArgs),
    Push(PushImageOrContainerArgs),
    Pull(PullImageOrContainerArgs),
    /// List or cancel moves and copies of containers between servers
    #[command(subcommand)]
    Transfer(TransferCommand),
}

#[derive(Subcommand)]
pub enum TransferCommand {
    /// List running and recently finished transfers
    ///
    /// Example: roost transfer list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    Cancel(CancelArgs),
}

/// Move a container to another server, with its image, files, volumes and logs
///
/// The files are copied while the container runs, and it is stopped only for the last changes. If it fails to run on the new
/// server, it is started again on the old one.
///
/// Example: roost move db s2
#[derive(Args)]
pub struct MoveArgs {
    /// The container to move
    container: Target,
    /// The target server, and optionally a new name
    #[arg(value_name = "SERVER[:NAME]")]
    to: String,
    #[command(flatten)]
    how: TransferOptions,
    #[command(flatten)]
    change: DryRunArgs,
}

/// Push an image to a registry, or copy a container to another server
///
/// With a server as the destination, the container is copied with its image, files and volumes. Without a destination, or with one
/// that contains a slash, an image is pushed.
///
/// Example: roost push db s2:db-test
#[derive(Args)]
#[command(mut_arg("image", |arg| arg.index(1).value_name("SOURCE").help("A container or an image")))]
#[command(mut_arg("to", |arg| arg.index(2).help("SERVER[:NAME] for a container, REGISTRY/NAME[:TAG] for an image")))]
pub struct PushImageOrContainerArgs {
    #[command(flatten)]
    args: image::PushArgs,
    #[command(flatten)]
    copy: CopyFlags,
}

/// Pull an image from a registry, or copy a container to this server
///
/// SERVER:CONTAINER is copied with its image, files and volumes. Anything else is the name of an image.
///
/// Example: roost pull s2:db db-test
#[derive(Args)]
#[command(mut_arg("image", |arg| arg.index(1).value_name("SOURCE").help("SERVER:CONTAINER, or an image")))]
#[command(mut_arg("server", |arg| arg.help("The server that pulls the image or receives the container")))]
pub struct PullImageOrContainerArgs {
    #[command(flatten)]
    args: image::PullArgs,
    /// Name of the container's copy on this server
    #[arg(index = 2)]
    name: Option<Name>,
    #[command(flatten)]
    copy: CopyFlags,
}

#[derive(Args, Default, PartialEq)]
#[command(next_help_heading = "Containers")]
struct CopyFlags {
    /// Move the container: remove the source once the copy runs
    #[arg(short, long = "move")]
    moves: bool,
    #[command(flatten)]
    how: TransferOptions,
}

#[derive(Args, Default, PartialEq)]
struct TransferOptions {
    /// Start the container on the new server, even if it is a copy or was stopped
    #[arg(long)]
    start: bool,
    /// Do not copy bind mounts; they then show the new server's own files
    #[arg(long)]
    skip_binds: bool,
    /// Limit the transfer rate to this many bytes per second, such as 20M
    #[arg(long, value_name = "SIZE")]
    bwlimit: Option<Bytes>,
    /// Kill the source of a move if it has not stopped after this time
    #[arg(long, value_name = "DURATION")]
    stop_timeout: Option<Span>,
    /// Return immediately, and let the transfer continue in the background
    #[arg(long)]
    detach: bool,
    /// Maximum time to wait; the transfer continues after that [default: 24h]
    #[arg(long, value_name = "DURATION")]
    timeout: Option<Span>,
}

/// Cancel the move or copy of a container, and undo it
///
/// Example: roost transfer cancel db
#[derive(Args)]
pub struct CancelArgs {
    /// The container whose transfer to cancel
    container: Target,
    #[command(flatten)]
    change: DryRunArgs,
}

const COLUMNS: &[Column<TransferView>] = &[
    column("CONTAINER", |row| row.container.to_string()),
    column("KIND", |row| if row.moves { "move" } else { "copy" }.to_owned()),
    column("FROM", |row| row.from.to_string()),
    column("TO", |row| format!("{}:{}", row.to, row.name)),
    column("STATE", |row| row.state.as_str().to_owned()),
    column("SIZE", |row| row.progress.total.to_string()),
    column("SENT", |row| row.progress.sent.to_string()),
    column("DOWN", |row| or_dash(row.down)),
    wide("ID", |row| row.id.to_string()),
    wide("STARTED", |row| row.started.to_string()),
    column("MESSAGE", |row| or_dash(wait::blocking_reason(row).or(row.error.as_ref().map(ToString::to_string)))),
];

/// Runs `roost move`, `push`, `pull` or `transfer`.
pub async fn run(client: &Client, verb: TransferCommands) -> Result<u8> {
    match verb {
        TransferCommands::Move(MoveArgs { container, to, how, change }) => {
            transfer(client, &container, destination(&to, &change)?, CopyFlags { moves: true, how }).await
        }
        TransferCommands::Push(args) => push(client, args).await,
        TransferCommands::Pull(args) => pull(client, args).await,
        TransferCommands::Transfer(TransferCommand::List(args)) => {
            resource::print_list(client, path::TRANSFERS, COLUMNS, &args).await.map(|()| 0)
        }
        TransferCommands::Transfer(TransferCommand::Cancel(args)) => cancel(client, args).await,
    }
}

fn destination(text: &str, change: &DryRunArgs) -> Result<TransferRequest> {
    let (server, name) = text.split_once(':').unwrap_or((text, ""));
    let name = (!name.is_empty()).then(|| Name::parse("container", name)).transpose()?;
    Ok(TransferRequest {
        server: Some(Name::parse("server", server)?),
        name,
        dry_run: change.dry_run,
        ..TransferRequest::default()
    })
}

async fn push(client: &Client, PushImageOrContainerArgs { args, copy }: PushImageOrContainerArgs) -> Result<u8> {
    match args.to.as_deref().filter(|to| !to.contains('/')) {
        Some(to) => {
            reject_image_flags(args.all_tags, &args.quiet, &args.registry)?;
            transfer(client, &args.image.parse()?, destination(to, &args.change)?, copy).await
        }
        None if copy == CopyFlags::default() => image::run(client, image::ImageCommand::Push(args)).await,
        None => {
            Err(Error::usage("these flags are for a container, which is pushed to a server: roost push <container> <server>"))
        }
    }
}

/// Runs `roost pull`. An argument such as `redis:7` can be an image or a container on a server. It is a container if the cluster
/// has both that server and that container.
async fn pull(client: &Client, PullImageOrContainerArgs { args, name, copy }: PullImageOrContainerArgs) -> Result<u8> {
    let source = args.image.parse::<Target>();
    if name.is_none() && copy == CopyFlags::default() {
        let (server, container) = match &source {
            Ok(Target { server: Some(server), name, .. }) if exists(client, path::SERVERS, server).await? => (server, name),
            _ => return image::run(client, image::ImageCommand::Pull(args)).await,
        };
        if !exists(client, path::CONTAINERS, container).await? {
            let neither =
                |error| Error::not_found(format!("no container {container} on {server}")).detail(format!("as an image: {error}"));
            return image::run(client, image::ImageCommand::Pull(args)).await.map_err(neither);
        }
    }
    reject_image_flags(args.all_tags, &args.quiet, &args.registry)?;
    let request = TransferRequest { server: args.server, name, dry_run: args.change.dry_run, ..TransferRequest::default() };
    transfer(client, &source?, request, copy).await
}

async fn exists(client: &Client, collection: &str, name: &Name) -> Result<bool> {
    match client.get::<IgnoredAny>(&format!("{collection}/{name}")).await {
        Err(error) if matches!(error.kind, Kind::NotFound | Kind::NotAllowed) => Ok(false),
        other => other.map(|_| true),
    }
}

fn reject_image_flags(all_tags: bool, quiet: &image::QuietArgs, registry: &image::RegistryArgs) -> Result<()> {
    let flags = [
        ("--all-tags", all_tags),
        ("--quiet", quiet.quiet),
        ("--platform", quiet.platform.is_some()),
        ("--insecure", registry.insecure),
        ("--user", registry.user.is_some()),
    ];
    let given = flags.into_iter().find(|(_, given)| *given);
    given.map_or(Ok(()), |(flag, _)| Err(Error::usage(format!("{flag} is for images, not for containers: leave it out"))))
}

async fn transfer(client: &Client, source: &Target, to: TransferRequest, CopyFlags { moves, how }: CopyFlags) -> Result<u8> {
    let TransferOptions { start, skip_binds, bwlimit: bandwidth, stop_timeout: grace, detach, timeout } = how;
    let request = TransferRequest { moves, start, skip_binds, bandwidth, grace, ..to };
    let path = format!("{}/{}/transfer", path::CONTAINERS, path::segment(&source.to_string()));
    let answer: Result<TransferAccepted> = client.send(Method::POST, &path, &request).await;
    // If the container mounts a volume that is a cluster resource (not one created implicitly by a mount), move the container by
    // moving that volume.
    let is_plain = moves && !start && grace.is_none() && request.name.is_none() && request.server.is_some();
    if is_plain
        && answer.as_ref().is_err_and(|error| error.kind == Kind::Conflict)
        && let Some(volume) = relocate::find_exclusive_volume(client, &source.name).await?
    {
        let waiting = relocate::WaitFlags {
            detach,
            timeout: timeout.unwrap_or(DEFAULT_TIMEOUT),
            change: DryRunArgs { dry_run: request.dry_run },
        };
        return relocate::run(
            client,
            relocate::MoveArgs {
                volume,
                server: request.server,
                cancel: false,
                bwlimit: bandwidth,
                skip_binds,
                adopt: false,
                waiting,
            },
        )
        .await;
    }
    let TransferAccepted { id, summary, .. } = answer?;
    if request.dry_run {
        return print_dry_run(&ChangeSummary { unchanged: id.is_none(), summary, ..ChangeSummary::default() });
    }
    let awaited = id.filter(|_| !detach);
    summary.iter().skip(usize::from(awaited.is_some())).for_each(|line| message::note(line));
    if let Some(id) = awaited {
        let (view, took) = wait::wait_until_finished(client, &source.name, id, timeout.unwrap_or(DEFAULT_TIMEOUT)).await?;
        wait::report_result(view, took)?;
    }
    Ok(0)
}

async fn cancel(client: &Client, args: CancelArgs) -> Result<u8> {
    let (name, all) = (&args.container.name, client.get::<Vec<TransferView>>(path::TRANSFERS).await?);
    let mut open = all.iter().filter(|view| !matches!(view.state, TransferState::Done | TransferState::Failed));
    let missing = || Error::not_found(format!("no transfer of {name} is under way")).hint("see: roost transfer list");
    let id = open.rfind(|view| view.container == *name || view.name == *name).ok_or_else(missing)?.id;
    let path = format!("{}/{id}", path::TRANSFERS);
    if args.change.dry_run {
        return send_dry_run(client, Route::delete(&path), &()).await;
    }
    client.send::<_, ChangeSummary>(Method::DELETE, &path, &()).await?;
    match wait::wait_until_finished(client, name, id, DEFAULT_TIMEOUT).await? {
        (TransferView { container, from, error: Some(_), .. }, _) => message::done(&format!("{container} stays on {from}")),
        (view, took) => wait::report_result(view, took)?,
    }
    Ok(0)
}
