//! `roost diff` and `roost export`: list a container's changes to its image's files, and export its file system.

use crate::output::{self, Format, archive};
use api::{
    Result,
    error::printable,
    path,
    stream::{ChangeKind, FileChange},
};
use clap::Args;
use std::path::PathBuf;
use tokio_util::io::SyncIoBridge;
use wire::client::Client;

/// Show which files a container added (A), changed (C) and deleted (D)
///
/// Volumes and other mounts are not included.
///
/// Example: roost diff web
#[derive(Args)]
pub struct DiffArgs {
    /// The container, as [server:]name or job/number
    pub target: String,
    /// Output format
    #[arg(short, long, value_parser = output::format_parser(output::STREAM_FORMATS), default_value = "table")]
    pub output: Format,
}

/// Runs `roost diff`.
pub async fn diff(client: &Client, args: DiffArgs) -> Result<()> {
    let target = format!("{}/{}/diff", path::CONTAINERS, path::segment(&args.target));
    let changes: Vec<FileChange> = client.get(&target).await?;
    if args.output == Format::Json {
        return output::print(&output::json(&changes)?);
    }
    output::print(&changes.iter().map(line).collect::<String>())
}

fn line(change: &FileChange) -> String {
    let letter = match change.kind {
        ChangeKind::Added => 'A',
        ChangeKind::Changed => 'C',
        ChangeKind::Deleted => 'D',
    };
    format!("{letter} {}\n", printable(&change.path))
}

/// Write a container's files to a tar archive, without its volumes
///
/// Example: roost export web -o web.tar
#[derive(Args)]
pub struct ExportArgs {
    /// The container, as [server:]name or job/number
    pub target: String,
    /// The output file (default: standard output)
    #[arg(short, long, value_name = "FILE")]
    pub output: Option<PathBuf>,
}

/// Runs `roost export`.
pub async fn export(client: &Client, args: ExportArgs) -> Result<()> {
    let target = format!("{}/{}/archive?path=/&own=true", path::CONTAINERS, path::segment(&args.target));
    let mut archive = SyncIoBridge::new(client.download(&target).await?);
    let what = format!("the archive of {}", args.target);
    archive::write(args.output.as_deref(), &what, move |out| std::io::copy(&mut archive, out).map(drop)).await
}
