//! `roost config`: manages configs, which are text files that containers mount.

use crate::{
    output::ListArgs,
    resource::{
        self, ContentArgs, DeleteArgs, ShowArgs,
        versions::{self, HistoryArgs, RollbackArgs},
    },
};
use api::{
    Error, Result,
    resource::{Config, Kind},
};
use clap::Subcommand;
use wire::client::Client;

#[derive(Subcommand)]
pub enum Command {
    /// Create a config from a file or from standard input
    ///
    /// Example: roost config add nginx nginx.conf
    #[command(alias = "create")]
    Add(ContentArgs),
    /// Replace the text of a config
    ///
    /// Containers that mount it see the new text immediately, and are notified according to their --on-change setting.
    ///
    /// Example: roost config set nginx nginx.conf
    #[command(alias = "update")]
    Set(ContentArgs),
    /// List configs
    ///
    /// Example: roost config list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show a config with its text
    ///
    /// Example: roost config show nginx
    Show(ShowArgs),
    /// List the stored versions of a config
    ///
    /// Example: roost config history nginx
    History(HistoryArgs),
    /// Restore an earlier text of a config as its next version
    ///
    /// Example: roost config rollback nginx
    Rollback(RollbackArgs),
    /// Delete configs that are not in use
    ///
    /// Example: roost config delete nginx
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

fn read_config(args: &ContentArgs) -> Result<Config> {
    let text = String::from_utf8(resource::read_content(args.file.as_deref())?);
    let text = text.map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        let (name, line) = (crate::input::name(args.file.as_deref().unwrap_or("-")), valid.split(|byte| *byte == b'\n').count());
        Error::usage(format!("{name}, line {line}: a config is text in UTF-8: give other files as a volume, or a secret"))
    })?;
    Ok(Config { text: text.into() })
}

/// Runs a `roost config` subcommand.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Add(args) => {
            resource::add(
                client,
                resource::ResourceRef { kind: Kind::Config, name: &args.name },
                &read_config(&args)?,
                &args.change,
            )
            .await
        }
        Command::Set(args) => {
            versions::set(
                client,
                resource::ResourceRef { kind: Kind::Config, name: &args.name },
                &read_config(&args)?,
                &args.change,
            )
            .await
        }
        Command::List(args) => resource::list(client, Kind::Config, &args).await,
        Command::Show(args) => resource::show(client, Kind::Config, &args).await,
        Command::History(args) => versions::history(client, Kind::Config, &args).await,
        Command::Rollback(args) => versions::rollback(client, Kind::Config, &args).await,
        Command::Delete(args) => resource::delete(client, Kind::Config, &args).await,
    }
}
