//! Code shared by `roost share` and `roost pool`: listing, showing, deleting, and waiting for a change.

use super::ResourceRef;
use crate::{
    client::change::{Route, apply_change},
    output::{self, Column, Format, ListArgs, column, message, or_dash, wide},
    parser::flags::DryRunArgs,
    resource::{self, batch::Batch},
};
use api::{
    Error, Name, Result, path,
    resource::{Kind, RecordView},
    volume::{
        shared_health::{PartHealth, StorageHealth, StorageState},
        shared_storage::Source,
    },
};
use clap::Args;
use std::time::Duration;
use wire::client::Client;

/// The maximum time to wait for the servers to apply a change.
const APPLY_TIMEOUT: Duration = Duration::from_secs(90);
/// How long to wait before printing the reason for the wait.
const EXPLAIN_WAIT_AFTER: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(150);

#[derive(Args)]
pub struct ShowArgs {
    /// Name of the share or pool
    pub name: Name,
    /// Output format
    #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
    pub output: Format,
}

#[derive(Args)]
pub struct DeleteArgs {
    /// Names of the shares or pools
    #[arg(required = true)]
    pub names: Vec<Name>,
    /// Also delete the cluster's entries for the volumes stored in the shares or pools, unless a container uses those volumes
    #[arg(short, long)]
    pub force: bool,
    #[command(flatten)]
    pub change: DryRunArgs,
}

fn health(view: &RecordView) -> StorageHealth {
    view.health.clone().unwrap_or_default()
}

fn join_or_dash<T: ToString>(items: impl IntoIterator<Item = T>) -> String {
    or_dash(items.into_iter().map(|item| item.to_string()).reduce(|all, next| format!("{all}, {next}")))
}

fn layout(view: &RecordView) -> String {
    match view.record.spec.storage_source() {
        Some(Source::Pool(pool)) => {
            format!("{}, {} replicas on {} parts", pool.kind.driver().as_str(), pool.replicas, pool.parts.len())
        }
        Some(Source::Share(share)) => format!("nfs, {}:{}", share.server, share.path),
        Some(Source::External(_)) | None => String::new(),
    }
}

const COLUMNS: &[Column<RecordView>] = &[
    column("NAME", |view| view.record.name.to_string()),
    column("STORAGE", layout),
    column("STATE", |view| health(view).state.as_str().to_owned()),
    column("SIZE", |view| or_dash(health(view).space.map(|space| space.size))),
    column("USED", |view| or_dash(health(view).space.map(|space| format!("{}%", space.used_percent)))),
    column("MOUNTED-ON", |view| join_or_dash(health(view).mounted)),
    wide("VOLUMES", |view| join_or_dash(health(view).volumes)),
    wide("USED-BY", |view| join_or_dash(&view.used_by)),
];

const PART_COLUMNS: &[Column<PartHealth>] = &[
    column("SERVER", |part| part.server.to_string()),
    column("PATH", |part| part.path.clone()),
    column("ROLE", |part| part.role.clone()),
    column("PORT", |part| part.port.to_string()),
    column("STATE", |part| if part.fault.is_some() { "down" } else { "up" }.to_owned()),
];

/// Returns the volume driver of the share or pool with this name.
pub async fn driver(client: &Client, name: &Name) -> Result<api::volume::Driver> {
    let all = resource::fetch_all(client, &Kind::SHARED).await?;
    let source = all.iter().find(|view| view.record.name == *name).and_then(|view| view.record.spec.storage_source());
    source
        .map(|source| source.driver())
        .ok_or_else(|| Error::not_found(format!("no share or pool {name}")).hint("see: roost pool list"))
}

pub async fn list(client: &Client, kind: Kind, args: &ListArgs) -> Result<u8> {
    resource::print_list(client, &path::resources(kind), COLUMNS, args).await.map(|()| 0)
}

pub async fn show(client: &Client, kind: Kind, args: &ShowArgs) -> Result<u8> {
    print(client.get(&resource::resource_path(kind, &args.name)).await?, args.output).map(|()| 0)
}

/// Prints a share or pool with the state of each server's part of it.
pub fn print(view: RecordView, format: Format) -> Result<()> {
    if format != Format::Table {
        return output::print_object(view, COLUMNS, format);
    }
    let StorageHealth { parts, pending, problems, fix, .. } = health(&view);
    let line = |label: &str, text: String| format!("{label:<12}{text}\n");
    let mut text: String =
        COLUMNS.iter().map(|one| line(&one.head.to_lowercase().replace('-', " "), (one.cell)(&view))).collect();
    text += &match view.record.spec.storage_source() {
        Some(Source::Share(share)) => line("clients", join_or_dash(share.clients.keys())),
        _ => line("to heal", pending.to_string()),
    };
    text += &output::metadata::lines(view.metadata.as_ref(), 12);
    text.extend(problems.into_iter().map(|problem| line("problem", problem)).chain(fix.map(|fix| line("fix", fix))));
    output::print(&format!("{text}\n"))?;
    output::list(parts, PART_COLUMNS, &ListArgs::default())
}

pub async fn delete(client: &Client, kind: Kind, args: &DeleteArgs) -> Result<u8> {
    let mut all = Batch::default();
    for name in &args.names {
        all.record_code(delete_one(client, ResourceRef { kind, name }, args).await)?;
    }
    Ok(all.exit_code())
}

async fn delete_one(client: &Client, ResourceRef { kind, name }: ResourceRef<'_>, args: &DeleteArgs) -> Result<u8> {
    let path = resource::resource_path(kind, name);
    let parts = health(&client.get(&path).await?).parts;
    let code = apply_change(client, Route::delete(&format!("{path}?force={}", args.force)), &(), args.change.dry_run).await?;
    if !args.change.dry_run {
        message::done(&format!(
            "{name}: deleted; its data stays in {}",
            join_or_dash(parts.iter().map(|part| format!("{}:{}", part.server, part.path)))
        ));
    }
    Ok(code)
}

/// Waits until the servers have applied a change, and returns `code`. A dry run returns immediately.
pub async fn wait_until_applied(
    client: &Client,
    ResourceRef { kind, name }: ResourceRef<'_>,
    code: u8,
    change: &DryRunArgs,
) -> Result<u8> {
    if change.dry_run {
        return Ok(code);
    }
    let (begun, mut said) = (base::env::timer(), String::new());
    loop {
        let health = health(&client.get(&resource::resource_path(kind, name)).await?);
        if health.settled && health.state != StorageState::Down {
            message::done(&format!("{name}: {}, mounted on {}", health.state.as_str(), join_or_dash(health.mounted)));
            return Ok(code);
        }
        let why = health.problems.first().map_or("a server has not answered yet", String::as_str);
        if begun.elapsed() > APPLY_TIMEOUT {
            return Err(Error::not_placed(format!("{} {name} is stored, but not ready: {why}", kind.as_str()))
                .hint(format!("see: roost why {name}")));
        } else if begun.elapsed() > EXPLAIN_WAIT_AFTER && said != why {
            message::note(&format!("{name}: waiting: {why}"));
            said = why.to_owned();
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
