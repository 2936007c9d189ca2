//! The `set`, `history` and `rollback` subcommands that configs and secrets share.

use super::ResourceRef;
use crate::{
    client::change::{Route, apply_change},
    output::{self, Column, Format, ListArgs, column, or_dash},
    parser::flags::DryRunArgs,
    resource,
};
use api::{
    Error, Name, Result,
    resource::{Kind, Record, RecordView},
};
use clap::Args;
use serde::Serialize;
use wire::client::Client;

/// The arguments of `history`.
#[derive(Args)]
pub struct HistoryArgs {
    /// Name of the config or secret
    pub name: Name,
    /// Output format
    #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
    pub output: Format,
}

/// The arguments of `rollback`.
#[derive(Args)]
pub struct RollbackArgs {
    /// Name of the config or secret
    pub name: Name,
    /// The version to restore (default: the previous one)
    #[arg(value_name = "VERSION")]
    pub to: Option<u64>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

const COLUMNS: &[Column<Record>] = &[
    column("VERSION", |record| record.generation.to_string()),
    column("SIZE", |record| or_dash(record.spec.size())),
    column("CHANGED", |record| record.changed.to_string()),
];

/// Lists the versions, oldest first.
pub async fn history(client: &Client, kind: Kind, args: &HistoryArgs) -> Result<u8> {
    let all = client.get(&format!("{}/versions", resource::resource_path(kind, &args.name))).await?;
    output::list(all, COLUMNS, &ListArgs { output: args.output, ..ListArgs::default() }).map(|()| 0)
}

/// Restores an earlier version of a config or secret, and checks that containers received it.
pub async fn rollback(client: &Client, kind: Kind, args: &RollbackArgs) -> Result<u8> {
    let query = args.to.map(|version| format!("?version={version}")).unwrap_or_default();
    let path = format!("{}/rollback{query}", resource::resource_path(kind, &args.name));
    let code = apply_change(client, Route::post(&path), &(), args.change.dry_run).await?;
    if args.change.dry_run { Ok(code) } else { check_delivered(client, ResourceRef { kind, name: &args.name }).await }
}

/// Stores a new version of a config or secret, and checks that containers received it.
pub async fn set<S: Serialize + Sync>(client: &Client, which: ResourceRef<'_>, spec: &S, change: &DryRunArgs) -> Result<u8> {
    let code = resource::set(client, which, spec, change).await?;
    if change.dry_run { Ok(code) } else { check_delivered(client, which).await }
}

/// Fails if a running container has not received the newest version.
async fn check_delivered(client: &Client, ResourceRef { kind, name }: ResourceRef<'_>) -> Result<u8> {
    let RecordView { undelivered, .. } = client.get(&resource::resource_path(kind, name)).await?;
    let Some((first, why)) = undelivered.first_key_value() else { return Ok(0) };
    let others = if undelivered.len() > 1 { format!(" and {} more", undelivered.len() - 1) } else { String::new() };
    Err(Error::failed(format!("{first}{others}: {why}"))
        .detail("the new version is kept, and its delivery is tried again")
        .hint(format!("see: roost why {first}")))
}
