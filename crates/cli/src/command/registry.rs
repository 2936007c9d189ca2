//! The registry inside: where it is, and what everybody may do there; and how registries elsewhere are reached.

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

/// Set how all servers reach another registry: its mirrors, its CA or a proxy
///
/// This replaces all earlier settings of that registry.
///
/// Example: roost registry add docker.io --mirror https://mirror.example
#[derive(Args)]
pub struct AddArgs {
    /// The registry, as in names of images; docker.io for names without one
    pub registry: String,
    /// Another one with the same images, which is asked first; http://… for one that speaks plain HTTP
    #[arg(long = "mirror", value_name = "URL")]
    pub mirrors: Vec<String>,
    /// Do not verify the registry's certificate, and use plain HTTP if it does not speak TLS
    #[arg(long)]
    pub insecure: bool,
    /// Trust the certificates in this PEM file for it: a private CA's, or its self-signed one
    #[arg(long, value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// Reach it through this HTTP proxy: http://proxy.example:3128
    #[arg(long, value_name = "URL")]
    pub proxy: Option<String>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// List registries elsewhere that something is set for
///
/// Example: roost registry list
#[derive(Args)]
pub struct RegistryListArgs {
    #[command(flatten)]
    pub list: ListArgs,
}

/// Reach a registry elsewhere as everybody does
///
/// Example: roost registry delete docker.io
#[derive(Args)]
pub struct DeleteArgs {
    /// The registry
    pub registry: String,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// A registry elsewhere.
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

/// Show where the registry is, whom to trust there, and what is set
///
/// Example: roost registry show
#[derive(Args)]
pub struct ShowArgs {
    /// Output format; table is text for people
    #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
    pub output: Format,
}

/// Set what everybody may do at the registry
///
/// Example: roost registry set --anonymous-pull true
#[derive(Args)]
pub struct SetArgs {
    /// Whether pulls need no token
    #[arg(long, value_name = "BOOL", action = clap::ArgAction::Set)]
    pub anonymous_pull: bool,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// Runs a registry command.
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
