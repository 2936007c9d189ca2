//! `history` and `rollback` of configs and secrets.

use super::{To, change, noun};
use crate::{
    flags::TryArgs,
    output::{self, Column, Format, ListArgs, column, or_dash},
};
use api::{
    Name, Result,
    noun::{Kind, Record},
};
use clap::Args;
use wire::client::Client;

/// Arguments of `history`.
#[derive(Args)]
pub struct HistoryArgs {
    /// Its name
    pub name: Name,
    /// How to show it
    #[arg(short, long, value_parser = output::only(output::SAID), default_value = "table")]
    pub output: Format,
}

/// Arguments of `rollback`.
#[derive(Args)]
pub struct RollbackArgs {
    /// Its name
    pub name: Name,
    /// The version to restore; the previous one when absent
    #[arg(value_name = "VERSION")]
    pub to: Option<u64>,
    #[command(flatten)]
    pub change: TryArgs,
}

const COLUMNS: &[Column<Record>] = &[
    column("VERSION", |record| record.generation.to_string()),
    column("SIZE", |record| or_dash(record.spec.size())),
    column("CHANGED", |record| record.changed.to_string()),
];

/// Lists the versions, oldest first.
pub async fn history(client: &Client, kind: Kind, args: &HistoryArgs) -> Result<u8> {
    let all = client.get(&format!("{}/versions", noun::one(kind, &args.name))).await?;
    output::list(all, COLUMNS, &ListArgs { output: args.output, ..ListArgs::default() }).map(|()| 0)
}

/// Restores one.
pub async fn rollback(client: &Client, kind: Kind, args: &RollbackArgs) -> Result<u8> {
    let query = args.to.map(|version| format!("?version={version}")).unwrap_or_default();
    change(client, To::post(&format!("{}/rollback{query}", noun::one(kind, &args.name))), &(), args.change.dry_run).await
}
