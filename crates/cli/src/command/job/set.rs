//! `job set`: settings that make no new revision.

use crate::{
    client::change::{Route, send_dry_run},
    output::message,
    parser::flags::DryRunArgs,
};
use api::{Name, Result, Span, image::updates::FollowRequest, view::ChangeSummary};
use clap::{ArgGroup, Args};
use http::Method;
use wire::client::Client;

/// Let a job follow its image's tag, or no longer
///
/// A job that follows is upgraded whenever the tag leads to another image, with health checks and rollback. An image that it was
/// rolled back from is not tried again.
///
/// Example: roost job set web --follow --every 10m
#[derive(Args)]
#[command(group(ArgGroup::new("setting").required(true)))]
pub struct SetArgs {
    /// The job
    name: Name,
    /// Upgrade it when its image's tag changes
    #[arg(long, group = "setting")]
    follow: bool,
    /// Stop following
    #[arg(long, group = "setting", conflicts_with_all = ["every", "monitor"])]
    no_follow: bool,
    /// How often the registry of a pulled image is asked; 5m at first
    #[arg(long, value_name = "DURATION")]
    every: Option<Span>,
    /// How long new instances must stay healthy, as in an upgrade
    #[arg(long, value_name = "DURATION")]
    monitor: Option<Span>,
    #[command(flatten)]
    change: DryRunArgs,
}

pub async fn set(client: &Client, args: SetArgs) -> Result<u8> {
    let path = format!("{}/follow", super::job_path(&args.name));
    let request = FollowRequest { follow: args.follow, every: args.every, monitor: args.monitor };
    if args.change.dry_run {
        return send_dry_run(client, Route::post(&path), &request).await;
    }
    let changed: ChangeSummary = client.send(Method::POST, &path, &request).await?;
    changed.summary.iter().take(1).for_each(|line| message::done(line));
    changed.summary.iter().skip(1).for_each(|line| message::note(&format!("  {line}")));
    Ok(0)
}
