//! Scheduled snapshots of a container.

use crate::{
    client::change::{Route, apply_change},
    output::{self, Format},
    parser::flags::DryRunArgs,
};
use api::{
    Result, Span,
    volume::{Schedule, request::ContainerSchedule},
};
use clap::Args;
use wire::client::Client;

#[derive(Args)]
pub struct SnapshotOptions {
    /// Include the container's volumes, so that a restore also restores them
    #[arg(long)]
    pub volumes: bool,
    /// Delete the snapshot after this time
    #[arg(long, value_name = "DURATION")]
    pub expire: Option<Span>,
}

/// Take snapshots of a container on a schedule, or show its schedule
///
/// By default, scheduled snapshots expire after 7 intervals.
///
/// Example: roost snapshot schedule c1 --every 6h --expire 7d --volumes
#[derive(Args)]
#[command(mut_arg("volumes", |arg| arg.requires("every")), mut_arg("expire", |arg| arg.requires("every")))]
pub struct ScheduleArgs {
    /// The container, as [server:]name
    target: String,
    /// Interval between snapshots; 0 removes the schedule
    #[arg(long, value_name = "DURATION")]
    every: Option<Span>,
    #[command(flatten)]
    keeping: SnapshotOptions,
    /// Output format; table is human-readable text
    #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
    output: Format,
    #[command(flatten)]
    change: DryRunArgs,
}

pub async fn run(client: &Client, args: ScheduleArgs) -> Result<u8> {
    let path = format!("{}/schedule", super::container_path(&args.target));
    let Some(every) = args.every else {
        return output::print_object(client.get::<ContainerSchedule>(&path).await?, &[], args.output).map(|()| 0);
    };
    let plan = ContainerSchedule { schedule: Some(Schedule::new(every, args.keeping.expire)), volumes: args.keeping.volumes };
    apply_change(client, Route::put(&path), &plan, args.change.dry_run).await
}
