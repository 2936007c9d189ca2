//! `roost secret`: manages secrets, which only the containers that are given them can read.
//!
//! A value is read from a file or standard input, never from the command line, which every user of the machine can see.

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
    /// Create a secret from the exact bytes of a file or of standard input
    ///
    /// Example: roost secret add db-password password.txt
    #[command(alias = "create")]
    Add(ContentArgs),
    /// Replace the value of a secret
    ///
    /// Containers that mount it see the new value immediately, and are notified according to their --on-change setting.
    ///
    /// Example: roost secret set db-password password.txt
    #[command(alias = "update")]
    Set(ContentArgs),
    /// List secrets, without their values
    ///
    /// Example: roost secret list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show the containers that use a secret, and when it last changed
    ///
    /// Example: roost secret show db-password
    Show(ShowArgs),
    /// List the stored versions of a secret
    ///
    /// Example: roost secret history db-password
    History(HistoryArgs),
    /// Restore an earlier value of a secret as its next version
    ///
    /// Example: roost secret rollback db-password
    Rollback(RollbackArgs),
    /// Delete secrets that are not in use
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

/// Runs a `roost secret` subcommand.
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
