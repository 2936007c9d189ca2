//! `roost db extensions`: sets the PostgreSQL extensions of an instance.

use super::{
    change::{self, Subject},
    db_ref,
};
use crate::{client::change::print_dry_run, output::message, parser::flags::DryRunArgs, resource};
use api::{
    Name, Result,
    resource::{Db, db::Extensions},
};
use clap::Args;
use wire::client::Client;

/// Set the PostgreSQL extensions that each database of an instance gets
///
/// If the instance's image lacks a package, Roost builds an image that has it, and restarts the instance. An extension that leaves
/// the list stays in the databases that have it.
///
/// Example: roost db extensions postgresql1 pgvector postgis
#[derive(Args)]
pub struct ExtensionsArgs {
    /// Name of the database instance
    name: Name,
    /// The whole list: pgvector, postgis, or none
    #[arg(required = true, value_name = "EXTENSION")]
    extensions: Vec<String>,
    #[command(flatten)]
    change: DryRunArgs,
}

/// Runs `roost db extensions`.
pub async fn run(client: &Client, args: ExtensionsArgs) -> Result<u8> {
    let name = &args.name;
    let wanted: Extensions = if args.extensions == ["none"] {
        Extensions::new()
    } else {
        args.extensions.iter().map(|one| one.parse()).collect::<Result<_>>()?
    };
    let edit = |spec: &mut Db| {
        spec.extensions.clone_from(&wanted);
        Ok(())
    };
    let changed = resource::send_edit(client, db_ref(name), edit, (&args.change).into()).await?;
    if args.change.dry_run {
        return print_dry_run(&changed);
    }
    if let Some(id) = &changed.operation {
        // The operation that builds an image names the upgrade to it.
        let result = change::follow(client, name, id).await?.value.unwrap_or_default();
        if let Some(upgrade) = result["operation"].as_str() {
            change::follow(client, name, upgrade).await?;
        }
    }
    change::confirm(client, name, Subject::Access).await?.iter().for_each(|line| message::note(line));
    message::done(&format!("the extensions of {name}: {}", args.extensions.join(", ")));
    Ok(0)
}
