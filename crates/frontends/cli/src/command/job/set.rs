//! `roost job set`: changes job settings that do not create a new revision.

use crate::{
    client::change::{Route, send_dry_run},
    output::message,
    parser::flags::DryRunArgs,
};
use api::{Name, Result, Span, image::updates::FollowRequest, view::ChangeSummary};
use clap::{ArgGroup, Args};
use http::Method;
use wire::client::Client;

/// Turn automatic upgrades on or off for a job
///
/// A job that follows its image's tag is upgraded whenever the tag points to a different image, with health checks and rollback.
/// An image that was rolled back is not tried again.
///
/// Example: roost job set web --follow --every 10m
#[derive(Args)]
#[command(group(ArgGroup::new("setting").required(true)))]
pub struct SetArgs {
    /// Name of the job
    name: Name,
    /// Upgrade the job whenever its image's tag changes
    #[arg(long, group = "setting")]
    follow: bool,
    /// Stop following the tag
    #[arg(long, group = "setting", conflicts_with_all = ["every", "monitor"])]
    no_follow: bool,
    /// How often to check the registry of a pulled image (initially 5m)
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
