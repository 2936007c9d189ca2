//! `roost registry`: configures the built-in registry and the access to external registries.

use crate::{
    client::change::{Route, apply_change},
    output::{self, Column, Format, ListArgs, column},
    parser::flags::DryRunArgs,
};
use api::{
    Result,
    image::registry::{
        RegistryView,
        external::{self, ExternalRegistry},
    },
    path,
};
use clap::{Args, Subcommand};
use serde::Serialize;
use std::path::PathBuf;
use wire::client::Client;

#[derive(Subcommand)]
pub enum RegistryCommand {
    Show(ShowArgs),
    Set(SetArgs),
    Add(AddArgs),
    #[command(visible_alias = "ls")]
    List(RegistryListArgs),
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

/// Configure the mirrors, CA or proxy that all servers use for an external registry
///
/// This replaces all earlier settings of that registry.
///
/// Example: roost registry add docker.io --mirror https://mirror.example
#[derive(Args)]
pub struct AddArgs {
    /// The registry, as written in image names; docker.io for names without a registry
    pub registry: String,
    /// A mirror to try before the registry itself; use http://… for plain HTTP
    #[arg(long = "mirror", value_name = "URL")]
    pub mirrors: Vec<String>,
    /// Do not verify the registry's certificate, and use plain HTTP if it does not support TLS
    #[arg(long)]
    pub insecure: bool,
    /// Trust the certificates in this PEM file: a private CA, or the registry's self-signed certificate
    #[arg(long, value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// Connect through this HTTP proxy, such as http://proxy.example:3128
    #[arg(long, value_name = "URL")]
    pub proxy: Option<String>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// List the external registries that have settings
///
/// Example: roost registry list
#[derive(Args)]
pub struct RegistryListArgs {
    #[command(flatten)]
    pub list: ListArgs,
}

/// Delete the settings of an external registry, and use the defaults again
///
/// Example: roost registry delete docker.io
#[derive(Args)]
pub struct DeleteArgs {
    /// The registry
    pub registry: String,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// An external registry and its settings.
#[derive(Serialize)]
struct Row {
    name: String,
    #[serde(flatten)]
    way: ExternalRegistry,
}

const COLUMNS: &[Column<Row>] = &[
    column("NAME", |row| row.name.clone()),
    column("MIRRORS", |row| row.way.mirrors.join(", ")),
    column("INSECURE", |row| row.way.insecure.to_string()),
    column("CA", |row| row.way.ca.is_some().to_string()),
    column("PROXY", |row| row.way.proxy.clone().unwrap_or_default()),
];

/// Show the address, CA and settings of the built-in registry
///
/// Example: roost registry show
#[derive(Args)]
pub struct ShowArgs {
    /// Output format; table is human-readable text
    #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
    pub output: Format,
}

/// Set whether the built-in registry allows anonymous pulls
///
/// Example: roost registry set --anonymous-pull true
#[derive(Args)]
pub struct SetArgs {
    /// Allow pulls without a token
    #[arg(long, value_name = "BOOL", action = clap::ArgAction::Set)]
    pub anonymous_pull: bool,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Runs a `roost registry` subcommand.
pub async fn run(client: &Client, command: RegistryCommand) -> Result<u8> {
    match command {
        RegistryCommand::Show(args) => {
            let view: RegistryView = client.get(path::REGISTRY).await?;
            output::print_object(view, &[], args.output).map(|()| 0)
        }
        RegistryCommand::Set(args) => {
            let body = serde_json::json!({"anonymous_pull": args.anonymous_pull});
            apply_change(client, Route::patch(path::REGISTRY), &body, args.change.dry_run).await
        }
        RegistryCommand::Add(args) => {
            let ca = args.ca.as_deref().map(crate::input::text).transpose()?;
            let way = ExternalRegistry { mirrors: args.mirrors, insecure: args.insecure, ca, proxy: args.proxy };
            set_external_registry(client, &args.registry, Some(way), args.change.dry_run).await
        }
        RegistryCommand::Delete(args) => set_external_registry(client, &args.registry, None, args.change.dry_run).await,
        RegistryCommand::List(args) => {
            let view: RegistryView = client.get(path::REGISTRY).await?;
            let rows = view.settings.outside.into_iter().map(|(name, way)| Row { name, way }).collect();
            output::list(rows, COLUMNS, &args.list).map(|()| 0)
        }
    }
}

async fn set_external_registry(client: &Client, registry: &str, settings: Option<ExternalRegistry>, dry_run: bool) -> Result<u8> {
    let body = serde_json::json!({"outside": { external::canonical_name(registry)?: settings }});
    apply_change(client, Route::patch(path::REGISTRY), &body, dry_run).await
}
