//! `roost cluster conflicts`: lists and resolves the data that differs from the cluster's record of it.

use super::server::confirm::ConfirmArgs;
use crate::{
    client::change::{Route, apply_change},
    output::{self, Column, Format, ListArgs, column, message, or_dash},
};
use api::{
    Error, Result,
    cluster::generations::{ConflictResolution, DataConflictView, KeptData},
    path,
    report::strays::workload_name,
    view::ChangeSummary,
};
use clap::{Args, ValueEnum};
use wire::client::Client;

/// List or resolve the data that differs from the cluster's record of it
///
/// A restore, a reverted disk or a deleted server can leave older or no data where the cluster expects it. Nothing starts on that
/// data and nothing is deleted, until you choose a side. `roost why` shows the choices.
///
/// Example: roost cluster conflicts pg --keep newer
#[derive(Args)]
pub struct ConflictsArgs {
    /// Databases, containers, jobs, instances, volumes or servers, or ids of conflicts (default: all)
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// Resolve the conflicts, and continue with this data
    #[arg(long, value_name = "DATA")]
    keep: Option<Side>,
    /// Output format
    #[arg(short, long, value_parser = output::format_parser(&["table", "json", "yaml"]), default_value = "table")]
    output: Format,
    #[command(flatten)]
    consent: ConfirmArgs,
}

#[derive(Clone, Copy, ValueEnum)]
enum Side {
    /// The newer data on the other server
    Newer,
    /// Whatever the recorded server has, even if it is older or empty
    Recorded,
}

const COLUMNS: &[Column<DataConflictView>] = &[
    column("NAME", |view| view.conflict.name.clone()),
    column("RECORDED", |view| view.conflict.server.to_string()),
    column("NEWER", |view| or_dash(view.conflict.newer.as_ref())),
    column("REASON", |view| view.reason.clone()),
];

fn has_name(DataConflictView { conflict, .. }: &DataConflictView, name: &str) -> bool {
    [&conflict.name, workload_name(&conflict.name), conflict.server.as_str(), &conflict.id.to_string()].contains(&name)
}

pub async fn run(client: &Client, args: ConflictsArgs) -> Result<u8> {
    let mut all: Vec<DataConflictView> = client.get(path::CLUSTER_CONFLICTS).await?;
    if let Some(name) = args.names.iter().find(|name| !all.iter().any(|view| has_name(view, name))) {
        return Err(Error::not_found(format!("{name} has no data conflict")).hint("see: roost cluster conflicts"));
    }
    all.retain(|view| args.names.is_empty() || args.names.iter().any(|name| has_name(view, name)));
    let keep = match args.keep {
        None => return output::list(all, COLUMNS, &ListArgs { output: args.output, ..ListArgs::default() }).map(|()| 0),
        Some(Side::Newer) => KeptData::Newer,
        Some(Side::Recorded) => KeptData::Recorded,
    };
    if all.is_empty() {
        message::note("there are no data conflicts");
        return Ok(0);
    }
    let request = ConflictResolution { ids: all.iter().map(|view| view.conflict.id).collect(), keep };
    let plan: ChangeSummary = client.post(&format!("{}?dry_run=true", path::CLUSTER_RESOLVE_CONFLICTS), &request).await?;
    let resolve = async { apply_change(client, Route::post(path::CLUSTER_RESOLVE_CONFLICTS), &request, false).await.map(drop) };
    args.consent.confirm_and_run(&plan.summary, resolve).await
}
