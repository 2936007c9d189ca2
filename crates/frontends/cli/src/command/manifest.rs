//! `roost manifest`: lists, shows and deletes the stored Kubernetes objects.

use crate::{
    client::change::Route,
    output::{Column, ListArgs, column, message, or_dash},
    resource::{self, DeleteArgs, ShowArgs},
};
use api::{
    Result, path,
    resource::{Kind, Manifest, RecordView},
    view::ChangeSummary,
};
use clap::Subcommand;
use wire::client::Client;

#[derive(Subcommand)]
pub enum Command {
    /// List the stored Kubernetes objects
    ///
    /// Example: roost manifest list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show a stored Kubernetes object, without a Secret's data
    ///
    /// Example: roost manifest show deployment-web
    Show(ShowArgs),
    /// Delete Kubernetes objects, with their jobs, resources and volumes
    ///
    /// Example: roost manifest delete deployment-web
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

const COLUMNS: &[Column<RecordView>] = &[
    column("NAME", |view| view.record.name.to_string()),
    column("KIND", |view| or_dash(Manifest::of(&view.record).map(Manifest::kind))),
    column("OBJECT", |view| or_dash(Manifest::of(&view.record).map(Manifest::name))),
    column("CHANGED", |view| view.record.changed.to_string()),
    column("WAITING", |view| or_dash(Manifest::of(&view.record).and_then(|own| own.waiting.as_ref()).map(|wait| &wait.message))),
];

/// Runs a `roost manifest` subcommand.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::List(args) => resource::print_list(client, &path::resources(Kind::Manifest), COLUMNS, &args).await.map(|()| 0),
        Command::Show(args) => resource::show(client, Kind::Manifest, &args).await,
        Command::Delete(args) if args.change.dry_run => resource::delete(client, Kind::Manifest, &args).await,
        Command::Delete(args) => delete(client, &args).await,
    }
}

/// Deletes objects, and warns about each that stays for a finalizer.
async fn delete(client: &Client, args: &DeleteArgs) -> Result<u8> {
    let mut all = resource::batch::Batch::default();
    for name in &args.names {
        let path = resource::resource_path(Kind::Manifest, name);
        let deleted = client.send::<_, ChangeSummary>(Route::delete(&path).method, &path, &()).await;
        for warning in deleted.iter().flat_map(|changed| &changed.warnings) {
            message::note(&format!("warning: {name}: {}", warning.message));
        }
        all.record_code(deleted.map(|_| 0))?;
    }
    crate::progress::wait_for_routes(client).await;
    Ok(all.exit_code())
}
