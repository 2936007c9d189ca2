//! `roost trash`: lists, restores and finally deletes the data that other commands have deleted.

use super::server::confirm::ConfirmArgs;
use crate::{
    client::change::print_dry_run,
    output::{self, Column, Format, ListArgs, column, message, or_dash, wide},
    parser::flags::DryRunArgs,
    resource::batch::Batch,
};
use api::{
    Error, Result, Span,
    trash::{EMPTY_PATH, PATH, RESTORE_PATH, SETTINGS_PATH, TrashEmpty, TrashEntry, TrashList, TrashRestore, TrashSettings},
    view::ChangeSummary,
};
use clap::{Args, Subcommand};
use http::Method;
use std::time::Duration;
use wire::client::Client;

/// How long a request may take that copies files, loads a dump or deletes entries. The time depends on the amount of data.
const DATA_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// The pause between two requests of `list --watch`. The entries are on the servers, so the manager has no stream of them.
const WATCH_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Subcommand)]
pub enum TrashCommand {
    /// List the deleted data that can be restored, newest first
    ///
    /// An entry is removed before it expires if its disk needs the space. With --quiet, the ids are printed.
    ///
    /// Example: roost trash list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    Restore(RestoreArgs),
    Empty(EmptyArgs),
    Settings(SettingsArgs),
}

/// Restore deleted volumes, databases, containers, pools or files
///
/// Example: roost trash restore uploads
///
/// Example: roost trash restore web/1 --path /app/media --as media
#[derive(Args)]
pub struct RestoreArgs {
    /// Ids of the entries, or names that only one entry has
    #[arg(required = true, value_name = "ENTRY")]
    entries: Vec<String>,
    /// Name of the restored volume, container or database (default: the name that it had)
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    /// Copy what a container or instance wrote in this directory to the new volume that --as names
    #[arg(long, value_name = "DIR", requires = "name")]
    path: Option<String>,
    #[command(flatten)]
    change: DryRunArgs,
}

/// Delete entries of the trash permanently
///
/// Example: roost trash empty uploads
#[derive(Args)]
pub struct EmptyArgs {
    /// Ids or names of the entries; a name selects every entry that has it (default: all entries of the project)
    #[arg(value_name = "ENTRY")]
    entries: Vec<String>,
    #[command(flatten)]
    consent: ConfirmArgs,
}

/// Show or set whether the cluster keeps deleted data, and for how long
///
/// Example: roost trash settings --keep 14d
#[derive(Args)]
pub struct SettingsArgs {
    /// Move deleted data to the trash
    #[arg(long)]
    on: bool,
    /// Delete data at once from now on; the existing entries stay
    #[arg(long, conflicts_with = "on")]
    off: bool,
    /// How long entries are kept, including the existing ones
    #[arg(long, value_name = "DURATION")]
    keep: Option<Span>,
    /// Format in which the settings are shown; table is human-readable text
    #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
    output: Format,
    #[command(flatten)]
    change: DryRunArgs,
}

const COLUMNS: &[Column<TrashEntry>] = &[
    column("ID", |entry| entry.id.clone()),
    column("KIND", |entry| entry.kind.as_str().to_owned()),
    column("NAME", |entry| match &entry.deleted_project {
        Some(project) => format!("{} (deleted project {project})", entry.name),
        None => entry.name.clone(),
    }),
    column("SERVER", |entry| or_dash(entry.server.as_ref())),
    column("SIZE", |entry| or_dash(entry.size)),
    column("DELETED", |entry| entry.deleted.to_string()),
    column("EXPIRES", |entry| entry.expires.to_string()),
    wide("PASSWORDS", |entry| if entry.has_passwords { "yes" } else { "no" }.to_owned()),
];

/// Runs a `roost trash` subcommand.
pub async fn run(client: &Client, command: TrashCommand) -> Result<u8> {
    match command {
        TrashCommand::List(args) => list(client, &args).await.map(|()| 0),
        TrashCommand::Restore(args) => restore(&client.clone().with_timeout(DATA_TIMEOUT), args).await,
        TrashCommand::Empty(args) => empty(&client.clone().with_timeout(DATA_TIMEOUT), args).await,
        TrashCommand::Settings(args) => settings(client, &args).await,
    }
}

async fn list(client: &Client, args: &ListArgs) -> Result<()> {
    let mut shown = None;
    loop {
        let trash: TrashList = client.get(PATH).await?;
        if shown.as_ref() != Some(&trash) {
            for server in &trash.unreachable {
                message::note(&format!("warning: {server} does not answer, so its entries are missing"));
            }
            output::list(trash.entries.clone(), COLUMNS, args)?;
        }
        if !args.watch {
            return Ok(());
        }
        shown = Some(trash);
        if tokio::time::timeout(WATCH_INTERVAL, output::wait_for_closed_pipe()).await.is_ok() {
            return Ok(());
        }
    }
}

async fn restore(client: &Client, args: RestoreArgs) -> Result<u8> {
    if args.name.is_some() && args.entries.len() > 1 {
        return Err(Error::usage("--as gives one name, so it takes only one entry"));
    }
    let (mut all, dry_run) = (Batch::default(), args.change.dry_run);
    for entry in args.entries {
        let request = TrashRestore { entry, name: args.name.clone(), path: args.path.clone() };
        let restored = client.post::<_, ChangeSummary>(&format!("{RESTORE_PATH}?dry_run={dry_run}"), &request).await;
        all.record_code(restored.and_then(|change| report(&change, dry_run)))?;
    }
    Ok(all.exit_code())
}

async fn empty(client: &Client, args: EmptyArgs) -> Result<u8> {
    let listed: TrashList = client.get(PATH).await?;
    // Data that is deleted while the user reads the question stays.
    let until = Some(listed.entries.iter().map(|entry| entry.deleted).max().unwrap_or_default());
    let request = TrashEmpty { all: args.entries.is_empty(), entries: args.entries, until };
    let plan: ChangeSummary = client.post(&format!("{EMPTY_PATH}?dry_run=true"), &request).await?;
    if plan.unchanged {
        if let Some(server) = listed.unreachable.first() {
            return Err(Error::unreachable(format!("server {server} does not answer, so it keeps its entries of the trash")));
        }
        return report(&plan, args.consent.change.dry_run);
    }
    let delete = async {
        let change: ChangeSummary = client.post(EMPTY_PATH, &request).await?;
        change.summary.iter().filter(|line| !plan.summary.contains(line)).for_each(|line| message::note(line));
        message::done("the entries are deleted");
        Ok(())
    };
    args.consent.confirm_and_run(&plan.summary, delete).await
}

async fn settings(client: &Client, args: &SettingsArgs) -> Result<u8> {
    let mut settings: TrashSettings = client.get(SETTINGS_PATH).await?;
    if args.on || args.off || args.keep.is_some() {
        settings.enabled = args.on || (settings.enabled && !args.off);
        settings.retention = args.keep.unwrap_or(settings.retention);
        let path = format!("{SETTINGS_PATH}?dry_run={}", args.change.dry_run);
        let change: ChangeSummary = client.send(Method::PUT, &path, &settings).await?;
        if args.change.dry_run {
            return print_dry_run(&change);
        }
    }
    match (args.output, settings.enabled) {
        (Format::Table, true) => output::print(&format!("the trash is on, and keeps entries for {}\n", settings.retention))?,
        (Format::Table, false) => {
            output::print(&format!("the trash is off; existing entries stay for {}\n", settings.retention))?
        }
        (format, _) => output::print_object(settings, &[], format)?,
    }
    Ok(0)
}

/// Prints what a request has changed or would change, and returns the exit code.
fn report(change: &ChangeSummary, dry_run: bool) -> Result<u8> {
    if dry_run {
        return print_dry_run(change);
    }
    if let Some(line) = change.summary.first() {
        message::done(line);
    }
    message::warnings(change);
    Ok(0)
}

#[cfg(test)]
mod tests {
    fn skips_trash(line: &str) -> Option<bool> {
        let words = format!("roost {line}").split(' ').map(Into::into).collect();
        crate::parse_canonical(words).ok().map(|cli| cli.global.skips_trash)
    }

    #[test]
    fn the_commands_that_delete_data_can_bypass_the_trash() {
        let lines = "rm a; prune; volume delete a; volume prune; job delete a; apps delete a; stack delete a; apply -f a; \
                     compose down; compose rm; db drop a b; project delete a";
        for line in lines.split("; ") {
            assert_eq!((skips_trash(line), skips_trash(&format!("{line} --no-trash"))), (Some(false), Some(true)), "{line}");
        }
        assert_eq!((skips_trash("stop a"), skips_trash("stop a --no-trash")), (Some(false), None));
    }
}
