//! Code shared by the commands for all resource kinds in [`api::resource`], which are listed, shown, created, changed and deleted in
//! the same way.

pub(crate) mod batch;
pub mod deliveries;
pub(crate) mod filter_names;
pub mod put;
pub(crate) mod shared_storage;
pub mod versions;

use crate::{
    client::{
        change::{Route, apply_change},
        watch::Watch,
    },
    output::{self, Column, Format, ListArgs, column, or_dash, wide},
    parser::{flags::DryRunArgs, lazy_subcommands::Deferred},
    progress::{self, WaitOptions},
};
use api::{
    Name, Result, path,
    resource::{Kind, RecordView},
    view::ChangeSummary,
};
use clap::{Args, Subcommand};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use std::time::Duration;
use wire::client::Client;

macro_rules! commands {
    ($($word:ident: $noun:ident, $many:literal, $about:literal;)*) => {
        /// One subcommand per resource kind. Each is defined in the command module of the same name.
        #[derive(Subcommand)]
        pub enum ResourceCommand {
            $(
                #[command(subcommand, name = Kind::$noun.command_name(), aliases = aliases(Kind::$noun), about = summary(Kind::$noun))]
                $noun(Deferred<crate::command::$word::Command>),
            )*
        }

        /// Runs the subcommand of a resource kind.
        pub async fn run(client: &Client, command: ResourceCommand) -> Result<u8> {
            match command { $(ResourceCommand::$noun(Deferred(command)) => crate::command::$word::run(client, command).await),* }
        }
    };
}
api::resources!(commands);

/// Returns the name of a kind as an alias, if its command has another name.
fn aliases(kind: Kind) -> Option<&'static str> {
    Some(kind.as_str()).filter(|name| *name != kind.command_name())
}

/// Returns the description of a resource kind's command in the top-level help.
const fn summary(kind: Kind) -> &'static str {
    match kind {
        Kind::Autoscaler => "Set the number of a job's instances from its load",
        Kind::Backup => "Back up data on a schedule, test the backups, and restore from them",
        Kind::Channel => "Send alerts by e-mail, to a chat or to a monitoring service",
        Kind::Config => "Store configuration files that containers mount",
        Kind::Db => "Run MariaDB and PostgreSQL, with users, replicas and backups",
        Kind::Endpoint => "Run discovery endpoints, which answer DNS and the Consul API",
        Kind::Fleet => "Add servers when instances have no room, and remove them again",
        Kind::Lb => "Balance connections over backends with HAProxy, Nginx or the kernel",
        Kind::Manifest => "Inspect the stored Kubernetes objects",
        Kind::Network => "Create networks that isolate containers, and check connections",
        Kind::Policy => "Limit the connections of instances that are selected by label",
        Kind::Pool => "Run replicated storage for volumes on GlusterFS or MooseFS",
        Kind::Rule => "Allow or deny traffic between networks",
        Kind::Secret => "Store passwords and keys that only chosen containers can read",
        Kind::Share => "Share a directory of one server with other servers over NFS",
        Kind::Vip => "Keep a floating IP on a working server",
        Kind::Vservice => "Give one name and address to instances that are selected by label",
        Kind::Webhook => "Send the cluster's events to a URL",
        Kind::Webserver => "Run Nginx web servers, each of which serves many sites",
    }
}

/// The arguments for creating or changing a resource whose value is the contents of a file.
#[derive(Args)]
pub struct ContentArgs {
    /// Name of the config or secret
    pub name: Name,
    /// A local file with the contents, or - for standard input (default: standard input)
    pub file: Option<String>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// The arguments for showing one resource.
#[derive(Args, Clone)]
pub struct ShowArgs {
    /// Name of the resource to show
    pub name: Name,
    /// Output format; table is human-readable text
    #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
    pub output: Format,
}

/// The arguments for deleting resources.
#[derive(Args, Clone)]
pub struct DeleteArgs {
    /// Names of the resources to delete
    #[arg(required = true)]
    pub names: Vec<Name>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

const COLUMNS: &[Column<RecordView>] = &[
    column("NAME", |view| view.record.name.to_string()),
    column("VERSION", |view| view.record.generation.to_string()),
    column("SIZE", |view| or_dash(view.record.spec.size())),
    column("CHANGED", |view| view.record.changed.to_string()),
    column("USED-BY", |view| view.used_by.iter().map(Name::as_str).collect::<Vec<_>>().join(", ")),
    wide("CREATED", |view| view.record.created.to_string()),
];

pub fn resource_path(kind: Kind, name: &Name) -> String {
    format!("{}/{name}", path::resources(kind))
}

/// Fetches all resources of the given kinds.
pub async fn fetch_all(client: &Client, kinds: &[Kind]) -> Result<Vec<RecordView>> {
    let mut all = Vec::new();
    for kind in kinds {
        all.extend(client.get::<Vec<RecordView>>(&path::resources(*kind)).await?);
    }
    Ok(all)
}

/// Prints all resources of one kind, with the default columns.
pub async fn list(client: &Client, kind: Kind, args: &ListArgs) -> Result<u8> {
    print_list::<RecordView>(client, &path::resources(kind), COLUMNS, args).await.map(|()| 0)
}

/// Prints the list at an API path. With `--watch`, prints it again whenever it changes.
pub async fn print_list<T: Serialize + DeserializeOwned>(
    client: &Client,
    path: &str,
    columns: &[Column<T>],
    args: &ListArgs,
) -> Result<()> {
    crate::resource::filter_names::check_server_filter(client, args).await?;
    if !args.watch {
        return output::list(client.get::<Vec<T>>(path).await?, columns, args);
    }
    let separator = if path.contains('?') { '&' } else { '?' };
    let mut lines = Watch::<Vec<T>>::open(client, format!("{path}{separator}watch=true")).await?;
    while let Some(all) = lines.next_state().await? {
        output::list(all, columns, args)?;
        output::print("\n")?;
    }
    Ok(())
}

/// Prints one resource.
pub async fn show(client: &Client, kind: Kind, args: &ShowArgs) -> Result<u8> {
    output::print_object(client.get::<RecordView>(&resource_path(kind, &args.name)).await?, &[], args.output).map(|()| 0)
}

/// Deletes the named resources one after the other, and returns the exit code.
pub async fn delete(client: &Client, kind: Kind, args: &DeleteArgs) -> Result<u8> {
    let mut all = crate::resource::batch::Batch::default();
    for name in &args.names {
        all.record_code(apply_change(client, Route::delete(&resource_path(kind, name)), &(), args.change.dry_run).await)?;
    }
    Ok(all.exit_code())
}

/// Identifies a resource by its kind and name.
#[derive(Clone, Copy)]
pub struct ResourceRef<'a> {
    pub kind: Kind,
    pub name: &'a Name,
}

/// Creates a resource. Fails if it already exists.
pub async fn add<S: Serialize + Sync>(
    client: &Client,
    which: ResourceRef<'_>,
    spec: &S,
    change: impl Into<put::PutOptions>,
) -> Result<u8> {
    let change = change.into();
    change.report(&change.send(client, &format!("{}?generation=0", resource_path(which.kind, which.name)), spec).await?)
}

/// Replaces the spec of an existing resource.
pub async fn set<S: Serialize + Sync>(
    client: &Client,
    ResourceRef { kind, name }: ResourceRef<'_>,
    spec: &S,
    change: &DryRunArgs,
) -> Result<u8> {
    let (version, _): (_, serde::de::IgnoredAny) = get(client, kind, name).await?;
    let path = format!("{}?generation={version}", resource_path(kind, name));
    apply_change(client, Route::put(&path), spec, change.dry_run).await
}

/// Fetches a resource's generation and spec. The spec's secret values are omitted.
pub async fn get<S: DeserializeOwned>(client: &Client, kind: Kind, name: &Name) -> Result<(u64, S)> {
    /// The generation and spec from the API's response for a resource. The other fields are ignored.
    #[derive(Deserialize)]
    struct VersionedSpec<S> {
        generation: u64,
        spec: S,
    }
    let VersionedSpec { generation, spec } = client.get::<VersionedSpec<S>>(&resource_path(kind, name)).await?;
    Ok((generation, spec))
}

/// Fetches a resource's spec, applies `edit` and stores the result. If another client changed the resource in between, retries
/// after a random delay.
pub async fn edit<S: Serialize + DeserializeOwned + Sync>(
    client: &Client,
    which: ResourceRef<'_>,
    edit: impl Fn(&mut S) -> Result<()>,
    change: impl Into<put::PutOptions>,
) -> Result<u8> {
    let change = change.into();
    change.report(&send_edit(client, which, edit, change).await?)
}

/// Like [`edit`], but returns the manager's response and prints no dry run.
pub async fn send_edit<S: Serialize + DeserializeOwned + Sync>(
    client: &Client,
    ResourceRef { kind, name }: ResourceRef<'_>,
    edit: impl Fn(&mut S) -> Result<()>,
    change: put::PutOptions,
) -> Result<ChangeSummary> {
    let edited = |mut spec: S| edit(&mut spec).map(|()| spec);
    change.send_edited(client, &format!("{}?", resource_path(kind, name)), || get::<S>(client, kind, name), edited).await
}

/// The maximum time to wait for a resource's container to run.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Waits until the container that the manager creates for a resource is running, and prints its summary.
pub async fn wait_for_container(client: &Client, container: &Name) -> Result<()> {
    let watch = format!("{}/{container}?watch=true", path::CONTAINERS);
    let (view, _) = progress::wait_until(
        client,
        WaitOptions { name: container.as_str(), path: &watch, timeout: START_TIMEOUT },
        progress::running_state,
    )
    .await?;
    progress::wait_for_routes(client).await;
    if let Some(view) = view {
        crate::command::run::print_container_summary(client, &view).await;
    }
    Ok(())
}

/// Reads the raw bytes of a config or secret from a file, or from standard input if the file is `-` or absent.
pub fn read_content(file: Option<&str>) -> Result<Vec<u8>> {
    let bytes = crate::input::bytes(file.unwrap_or("-"))?;
    // A script that forgot the file has an empty standard input, and would empty the config or secret.
    if bytes.is_empty() && file.is_none() {
        return Err(api::Error::usage("FILE is missing, and nothing comes from standard input")
            .hint("name a file, or - to store empty content"));
    }
    if [&b"\xef\xbb\xbf"[..], b"\xff\xfe", b"\xfe\xff"].iter().any(|mark| bytes.starts_with(mark)) {
        let name = crate::input::name(file.unwrap_or("-"));
        crate::output::message::note(&format!(
            "warning: {name} starts with a byte order mark, which containers will see as part of the content"
        ));
    }
    Ok(bytes)
}
