//! Secrets: values that only the containers see that are given them. They are read from a file or standard input, never from the command
//! line, which every user of the machine can see.

pub mod key;

use crate::{
    output::ListArgs,
    resource::{
        self, ContentArgs, DeleteArgs, ShowArgs,
        versions::{self, HistoryArgs, RollbackArgs},
    },
};
use api::{
    Result,
    resource::{Kind, Secret},
};
use base64::Engine as _;
use clap::Subcommand;
use wire::client::Client;

#[derive(Subcommand)]
pub enum Command {
    /// Make a secret of a file, or of standard input, byte by byte
    ///
    /// Example: roost secret add db-password password.txt
    #[command(alias = "create")]
    Add(ContentArgs),
    /// Give a secret another value. Containers that have it see the new one at once, and are told as their --on-change says
    ///
    /// Example: roost secret set db-password password.txt
    #[command(alias = "update")]
    Set(ContentArgs),
    /// List secrets; their values are shown to nobody
    ///
    /// Example: roost secret list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show who uses a secret, and since when it has its value
    ///
    /// Example: roost secret show db-password
    Show(ShowArgs),
    /// List the versions of a secret that are kept
    ///
    /// Example: roost secret history db-password
    History(HistoryArgs),
    /// Restore an earlier value of a secret as its next version
    ///
    /// Example: roost secret rollback db-password
    Rollback(RollbackArgs),
    /// Delete secrets that nothing uses
    ///
    /// Example: roost secret delete db-password
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
    /// Show, rotate and recover the key that secrets are encrypted with
    #[command(subcommand)]
    Key(super::secret::key::Command),
}

fn read_secret(args: &ContentArgs) -> Result<Secret> {
    let value = base64::engine::general_purpose::STANDARD.encode(resource::read_content(args.file.as_deref())?);
    Ok(Secret { value: Some(value), sealed: None })
}

/// Runs a secret command.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Add(args) => {
            resource::add(
                client,
                resource::ResourceRef { kind: Kind::Secret, name: &args.name },
                &read_secret(&args)?,
                &args.change,
            )
            .await
        }
        Command::Set(args) => {
            versions::set(
                client,
                resource::ResourceRef { kind: Kind::Secret, name: &args.name },
                &read_secret(&args)?,
                &args.change,
            )
            .await
        }
        Command::List(args) => resource::list(client, Kind::Secret, &args).await,
        Command::Show(args) => resource::show(client, Kind::Secret, &args).await,
        Command::History(args) => versions::history(client, Kind::Secret, &args).await,
        Command::Rollback(args) => versions::rollback(client, Kind::Secret, &args).await,
        Command::Key(command) => super::secret::key::run(client, command).await,
        Command::Delete(args) => resource::delete(client, Kind::Secret, &args).await,
    }
}
