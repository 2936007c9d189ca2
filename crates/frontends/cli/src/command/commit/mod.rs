//! `roost commit`, `clone` and `snapshot`: save a container's current files as an image, a new container or a snapshot.

mod schedule;

use super::{build, image, run};
use crate::{
    client::{
        change::{Route, apply_change, print_dry_run, send_dry_run},
        operation,
    },
    output::{self, Column, ListArgs, column, message},
    parser::flags::{ChangeArgs, DryRunArgs},
    progress::{self, WaitOptions, WaitState},
};
use api::{
    Error, Kind, Result, Timestamp,
    image::{ImageProgress, ImageRecord, build::BuildRequest},
    path,
    view::{ChangeSummary, CloneRequest, CommitRequest, ContainerView, SnapshotRequest},
};
use clap::{ArgAction, Args, Subcommand};
use futures_util::StreamExt as _;
use http::Method;
use serde::Serialize;
use std::time::Duration;
use wire::client::{Client, Lines};

/// The `--pause` flag of commands that read a container's files.
#[derive(Args, Clone)]
pub struct PauseArgs {
    /// Freeze the container while its files are read
    #[arg(
        long, value_name = "BOOL", default_value_t = true, action = ArgAction::Set, num_args = 0..=1,
        default_missing_value = "true", require_equals = true
    )]
    pub pause: bool,
}

/// Save a container's files as an image
///
/// Example: roost commit s2:c1 web
///
/// Example: roost commit -m first c1 web:2
#[derive(Args)]
pub struct CommitArgs {
    /// The container, as [server:]name
    pub target: String,
    /// Name of the image
    pub image: String,
    /// Commit message for the image's history
    #[arg(short, long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub message: String,
    /// Author, stored as a label of the image
    #[arg(short, long, value_name = "NAME")]
    pub author: Option<String>,
    /// Apply a Dockerfile instruction to the image: CMD, ENV, EXPOSE, USER…
    #[arg(short = 'c', long = "change", value_name = "INSTRUCTION")]
    pub changes: Vec<String>,
    #[command(flatten)]
    pub pause: PauseArgs,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Copy a container with its files and volumes
///
/// The copy has its own address and no published ports.
///
/// Example: roost clone c1 s3:c2 --start
#[derive(Args)]
pub struct CloneArgs {
    /// The container to copy, as [server:]name
    pub from: String,
    /// The new container, as [server:]name
    pub to: String,
    /// Start the new container
    #[arg(long)]
    pub start: bool,
    #[command(flatten)]
    pub pause: PauseArgs,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Take, list and restore snapshots of a container's files
///
/// A snapshot is stored as an image, so `image list -a` shows it.
///
/// Example: roost snapshot c1 before
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct SnapshotArgs {
    #[command(subcommand)]
    pub command: Option<SnapshotCommand>,
    /// The container, as [server:]name
    #[arg(required = true)]
    pub target: Option<String>,
    /// Name of the snapshot (default: snap0, snap1, …)
    pub name: Option<String>,
    #[command(flatten)]
    pub keeping: schedule::SnapshotOptions,
    #[command(flatten)]
    pub pause: PauseArgs,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Take a snapshot of a container's files
///
/// Example: roost snapshot c1 before
#[derive(Args)]
pub struct AddArgs {
    /// The container, as [server:]name
    pub target: String,
    /// Name of the snapshot (default: snap0, snap1, …)
    pub name: Option<String>,
    #[command(flatten)]
    pub keeping: schedule::SnapshotOptions,
    #[command(flatten)]
    pub pause: PauseArgs,
    #[command(flatten)]
    pub change: DryRunArgs,
}

#[derive(Subcommand)]
pub enum SnapshotCommand {
    #[command(alias = "create")]
    Add(AddArgs),
    #[command(visible_alias = "ls")]
    List(SnapshotListArgs),
    Restore(RestoreArgs),
    Schedule(schedule::ScheduleArgs),
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

/// List the snapshots of one container, or of all containers
///
/// Example: roost snapshot list c1
#[derive(Args)]
pub struct SnapshotListArgs {
    /// The container, as [server:]name
    pub target: Option<String>,
    #[command(flatten)]
    pub list: ListArgs,
}

/// Restore a container from a snapshot
///
/// The container is stopped, and its changes since the snapshot are lost. If it was running, it is started again.
///
/// Example: roost snapshot restore c1 before
#[derive(Args)]
pub struct RestoreArgs {
    /// The container, as [server:]name
    pub target: String,
    /// Name of the snapshot
    pub name: String,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Delete a snapshot of a container
///
/// Example: roost snapshot delete c1 before
#[derive(Args)]
pub struct DeleteArgs {
    /// The container, as [server:]name
    pub target: String,
    /// Name of the snapshot
    pub name: String,
    #[command(flatten)]
    pub change: DryRunArgs,
}

fn container_path(target: &str) -> String {
    format!("{}/{}", path::CONTAINERS, path::segment(target))
}

/// Sends a request that produces an image, and shows its progress. Returns the image and the time taken.
async fn request_image<B: Serialize + Sync>(
    client: &Client,
    path: &str,
    body: &B,
    name: &str,
) -> Result<(ImageRecord, Duration)> {
    image::wait_for_image(image::resumed(client, client.post_lines(path, body).await?), name).await
}

/// Runs `roost commit`.
pub async fn commit(client: &Client, args: CommitArgs) -> Result<u8> {
    args.changes.iter().try_for_each(|text| dockermap::image::changes::check_instruction(text))?;
    let path = format!("{}/commit", container_path(&args.target));
    let author = args.author.iter().map(|name| format!("LABEL org.opencontainers.image.authors={name:?}"));
    let changes: Vec<String> = author.chain(args.changes).collect();
    let (pause, dry_run) = (args.pause.pause, args.change.dry_run);
    let request = CommitRequest { image: args.image, comment: args.message, pause, dry_run };
    let changed = BuildRequest {
        name: request.image.clone(),
        file: "Dockerfile".to_owned(),
        text: [vec![format!("FROM {}", request.image)], changes].concat().join("\n"),
        ..BuildRequest::default()
    };
    let is_changed = changed.text.contains('\n');
    if is_changed {
        // Report errors in the `--change` instructions before the image is created.
        build::plan(&changed)?;
    }
    if request.dry_run {
        return print_dry_run(&client.send(Method::POST, &path, &request).await?);
    }
    let (image, took) = request_image(client, &path, &request, &args.target).await?;
    if is_changed {
        build::build_files(client, changed, Vec::new(), None).await?;
    } else {
        image::print_image_ready(&image, took);
    }
    Ok(0)
}

/// Runs `roost clone`.
pub async fn clone(client: &Client, args: CloneArgs) -> Result<u8> {
    let (server, name) = run::parse_server_and_name(&args.to, None)?;
    let path = format!("{}/clone", container_path(&args.from));
    let dry_run = args.change.dry_run;
    let request = CloneRequest { name: name.clone(), server, start: args.start, pause: args.pause.pause, dry_run };
    if dry_run {
        return print_dry_run(&client.send(Method::POST, &path, &request).await?);
    }
    // The real clone request returns a progress stream without the warnings, so fetch them with a dry run first.
    message::warnings(&client.send(Method::POST, &path, &CloneRequest { dry_run: true, ..request.clone() }).await?);
    let lines: Lines<ImageProgress> = client.post_lines(&path, &request).await?;
    let (id, mut has_failed) = (lines.operation.clone(), false);
    let lines = lines.inspect(|line| has_failed = matches!(line, Ok(ImageProgress::Failed { .. })));
    let outcome = image::wait_for_image(lines, &args.from).await;
    match (id, outcome) {
        // The stream has ended early. The operation may be a transfer, whose result names no image.
        (Some(id), Err(error)) if error.kind == Kind::Unreachable && !has_failed => drop(operation::outcome(client, &id).await?),
        (_, outcome) => drop(outcome?),
    }
    if !args.start {
        message::done(&format!("{name} cloned from {}; start it: roost start {name}", args.from));
    } else if !args.change.detach {
        let watch = format!("{}?watch=true", container_path(name.as_str()));
        let (view, _) = progress::wait_until(
            client,
            WaitOptions { name: name.as_str(), path: &watch, timeout: args.change.timeout.duration() },
            progress::running_state,
        )
        .await?;
        if let Some(view) = view {
            run::print_container_summary(client, &view).await;
        }
    }
    Ok(0)
}

/// Runs `roost snapshot`.
pub async fn snapshot(client: &Client, args: SnapshotArgs) -> Result<u8> {
    match (args.command, args.target) {
        (Some(SnapshotCommand::Add(args)), _) => add(client, args).await,
        (Some(SnapshotCommand::List(args)), _) => list(client, args).await.map(|()| 0),
        (Some(SnapshotCommand::Schedule(args)), _) => schedule::run(client, args).await,
        (Some(SnapshotCommand::Restore(args)), _) => restore(client, args).await,
        (Some(SnapshotCommand::Delete(args)), _) => {
            let path = format!("{}/snapshots/{}", container_path(&args.target), path::segment(&args.name));
            apply_change(client, Route::delete(&path), &(), args.change.dry_run).await
        }
        (None, Some(target)) => {
            add(client, AddArgs { target, keeping: args.keeping, name: args.name, pause: args.pause, change: args.change }).await
        }
        (None, None) => Err(Error::usage("a snapshot needs a container").hint("as in: roost snapshot c1 before")),
    }
}

async fn add(client: &Client, args: AddArgs) -> Result<u8> {
    let path = format!("{}/snapshots", container_path(&args.target));
    let schedule::SnapshotOptions { volumes, expire } = args.keeping;
    let request = SnapshotRequest { volumes, expire, name: args.name, pause: args.pause.pause, dry_run: args.change.dry_run };
    if request.dry_run {
        return print_dry_run(&client.send(Method::POST, &path, &request).await?);
    }
    let (image, took) = request_image(client, &path, &request, &args.target).await?;
    let name = snapshot_name(&image);
    message::done(&format!("{} saved as {name}   {} in {:.1} s", args.target, image.size, took.as_secs_f32()));
    message::note(&format!("  to restore it: roost snapshot restore {} {name}", args.target));
    output::print(&format!("{name}\n")).map(|()| 0)
}

fn snapshot_name(image: &ImageRecord) -> String {
    image.snapshot().unwrap_or_default().to_owned()
}

const COLUMNS: &[Column<ImageRecord>] = &[
    column("CONTAINER", |image| image.source_container().unwrap_or_default().to_owned()),
    column("NAME", snapshot_name),
    column("SIZE", |image| image.size.to_string()),
    column("AGE", |image| Timestamp(base::env::now_millis()).since(image.created).to_string()),
    column("IMAGE", |image| image.name.clone()),
    output::wide("VOLUMES", |image| output::or_dash(image.config.labels.get(api::image::VOLUMES_LABEL))),
];

async fn list(client: &Client, args: SnapshotListArgs) -> Result<()> {
    let rows: Vec<ImageRecord> = match &args.target {
        Some(target) => client.get(&format!("{}/snapshots", container_path(target))).await?,
        None => {
            let all: Vec<ImageRecord> = client.get(path::IMAGES).await?;
            all.into_iter().filter(|image| image.is_internal() && image.snapshot().is_some()).collect()
        }
    };
    output::list(rows, COLUMNS, &args.list)
}

async fn restore(client: &Client, args: RestoreArgs) -> Result<u8> {
    let one = container_path(&args.target);
    let path = format!("{one}/snapshots/{}/restore", path::segment(&args.name));
    let before: ContainerView = client.get(&one).await?;
    if args.change.dry_run {
        return send_dry_run(client, Route::post(&path), &()).await;
    }
    let changed: ChangeSummary =
        client.clone().with_timeout(super::volume::COPY_TIMEOUT).send(Method::POST, &format!("{path}?detach=true"), &()).await?;
    if let Some(id) = &changed.operation {
        crate::client::operation::outcome(client, id).await?;
    }
    message::warnings(&changed);
    if args.change.detach {
        return Ok(0);
    }
    let judge = |view: &ContainerView| match view.id {
        // The old instance is still being removed, or the new one has not been placed yet.
        id if id == before.id || id.is_none() => WaitState::Pending { done: 0, total: 1, message: "restoring".to_owned() },
        _ if was_running(&before) => progress::running_state(view),
        _ => WaitState::Reached,
    };
    progress::wait_until(
        client,
        WaitOptions { name: &args.target, path: &format!("{one}?watch=true"), timeout: args.change.timeout.duration() },
        judge,
    )
    .await?;
    match changed.summary.len() {
        1 => message::done(&format!("{} is restored from snapshot {}", args.target, args.name)),
        _ => message::done(&format!(
            "the root file system of {} is restored from {}; for its data, see above",
            args.target, args.name
        )),
    }
    Ok(0)
}

/// Whether the container was running before the restore, in which case it is started again.
fn was_running(before: &ContainerView) -> bool {
    before.phase == Some(api::report::Phase::Running)
}
