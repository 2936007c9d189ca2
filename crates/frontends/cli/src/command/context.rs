//! `roost context`: manages contexts, which are saved connections to clusters (HTTPS addresses and a token).

use super::{context_login, login};
use crate::{
    client::{
        change::print_planned_action,
        connect,
        contexts::{self, LOCAL},
    },
    output::{self, Column, Format, ListArgs, column, message, or_dash, wide},
    parser::flags::{DryRunArgs, Global},
    terminal,
};
use api::{
    Error, Name, Result,
    cluster::access::{ApiAddress, Link},
    path,
    view::{Version, Whoami},
};
use clap::{Args, Subcommand};
use serde::Serialize;
use wire::client::Client;

#[derive(Subcommand)]
pub enum ContextCommand {
    Add(AddArgs),
    Login(context_login::SignInArgs),
    /// List contexts
    ///
    /// Example: roost context list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Set the context that later commands use; local means this machine
    ///
    /// With --project, the context's commands work in that project from now on.
    ///
    /// Example: roost context use home
    Use(NameArgs),
    /// Show the cluster that commands go to, and your role in it
    ///
    /// Example: roost context show
    Show {
        /// Output format
        #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
        output: Format,
    },
    /// Print the cluster's CA certificate, with which curl, docker and Prometheus verify the manager
    ///
    /// Example: roost context ca > ca.crt
    Ca,
    /// Remove a context from this machine; its token stays valid until it is revoked
    ///
    /// Example: roost context delete home
    #[command(visible_alias = "rm")]
    Delete(NameArgs),
}

/// Add a cluster from its link
///
/// An administrator creates the link: roost token create --role admin --link
///
/// The link is tested before it is saved. The first context becomes the current one. To replace a context, name it with --name.
///
/// Example: roost context add --name production
#[derive(Args)]
pub struct AddArgs {
    /// The link. Omit it to read it from standard input, which keeps it out of the shell's history
    link: Option<String>,
    /// Name of the context (default: the cluster's name)
    #[arg(long)]
    name: Option<Name>,
    /// Try this address before the addresses in the link
    #[arg(long = "address", value_name = "HOST[:PORT]")]
    addresses: Vec<ApiAddress>,
    #[command(flatten)]
    change: DryRunArgs,
}

#[derive(Args)]
pub struct NameArgs {
    /// Name of the context
    name: Name,
    #[command(flatten)]
    change: DryRunArgs,
}

#[derive(Serialize)]
struct Row {
    name: Name,
    current: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    project: Option<Name>,
    addresses: Vec<String>,
    authority: Option<String>,
}

const COLUMNS: &[Column<Row>] = &[
    column("NAME", |row| row.name.to_string()),
    column("CURRENT", |row| if row.current { "*" } else { "" }.to_owned()),
    column("ADDRESSES", |row| row.addresses.join(", ")),
    wide("PROJECT", |row| or_dash(row.project.as_ref())),
    wide("AUTHORITY", |row| or_dash(row.authority.as_ref())),
];

const WHOAMI_COLUMNS: &[Column<Whoami>] = &[
    column("CLUSTER", |me| me.cluster.to_string()),
    column("ROLE", |me| me.role.to_string()),
    column("TOKEN", |me| or_dash(me.token.as_ref().map(|token| &token.id))),
    column("EXPIRES", |me| or_dash(me.token.as_ref().map(|token| token.expires))),
];

/// Runs a `roost context` subcommand.
pub async fn run(global: &Global, command: ContextCommand) -> Result<u8> {
    let whoami = async || connect::client(global)?.get::<Whoami>(path::WHOAMI).await;
    match command {
        ContextCommand::Add(args) => add(global, args).await,
        ContextCommand::Login(args) => sign_in(global, args).await,
        ContextCommand::List(args) => output::list(rows(global)?, COLUMNS, &args).map(|()| 0),
        ContextCommand::Use(args) => use_context(global, &args),
        ContextCommand::Show { output } => output::print_object(whoami().await?, WHOAMI_COLUMNS, output).map(|()| 0),
        ContextCommand::Ca => output::print(&whoami().await?.authority).map(|()| 0),
        ContextCommand::Delete(args) => delete(&args),
    }
}

async fn add(global: &Global, args: AddArgs) -> Result<u8> {
    let mut link = read_link(args.link).await?;
    link.addresses.splice(..0, args.addresses);
    let client = Client::from_link(link.clone())?;
    let (me, version) = tokio::join!(client.get::<Whoami>(path::WHOAMI), client.get::<Version>(path::VERSION));
    let me = me?;
    let is_named = args.name.is_some();
    let name = args.name.unwrap_or(me.cluster);
    let former = contexts::link(&name).ok().flatten();
    if let Some((_, successor)) = client.replaced_authority() {
        successor.clone_into(&mut link.authority);
    }
    let is_foreign = match former.as_ref().filter(|former| former.authority != link.authority) {
        // The saved context may pin a CA that this cluster has replaced since.
        Some(former) => Client::from_link(Link { authority: former.authority.clone(), ..link.clone() })?.check().await.is_err(),
        None => false,
    };
    if name.as_str() == LOCAL || is_foreign {
        return Err(Error::conflict(format!("context {name} points to another cluster: choose another name with --name")));
    }
    if !is_named && former.as_ref().is_some_and(|former| former.token != link.token) {
        let error = Error::conflict(format!("context {name} has another token"));
        return Err(error.hint(format!("add --name {name} to replace it, or another name to keep both")));
    }
    if args.change.dry_run {
        return print_planned_action(&format!("save context {name} with the role {}", me.role));
    }
    contexts::save(&name, &link)?;
    contexts::save_project(&name, global.project.as_ref())?;
    contexts::save_managers(&name, &version.map(|version| version.managers).unwrap_or_default());
    if contexts::current()?.is_none() {
        contexts::set_current(&name)?;
    }
    let verb = if former.is_some() { "replaced" } else { "added" };
    message::done(&format!("context {name} {verb}   role {}   {}", me.role, link.address_list()));
    match connect::selected_context(global)?.as_ref() == Some(&name) {
        true => message::note("  commands go to this cluster now"),
        false => message::note(&format!("  switch to it: roost context use {name}")),
    }
    Ok(0)
}

async fn sign_in(global: &Global, args: context_login::SignInArgs) -> Result<u8> {
    let (link, name) = context_login::target(global, &args).await?;
    if args.change.dry_run {
        return print_planned_action(&format!("sign in to {}", link.address_list()));
    }
    let link = Some(context_login::sign_in(link).await?.reveal());
    add(global, AddArgs { link, name, addresses: Vec::new(), change: args.change }).await
}

async fn read_link(argument: Option<String>) -> Result<Link> {
    match argument.filter(|text| text != "-") {
        Some(text) => text.parse(),
        None if terminal::is_interactive() => login::prompt("Link: ", true).await?.parse(),
        None => crate::input::text("-")?.parse(),
    }
}

fn rows(global: &Global) -> Result<Vec<Row>> {
    let local: Name = LOCAL.parse()?;
    let current = connect::selected_context(global)?.unwrap_or_else(|| local.clone());
    let row = |name: Name| {
        let link = contexts::link(&name).inspect_err(|error| message::note(&error.message)).ok().flatten();
        let addresses = link.iter().flat_map(|link| &link.addresses).map(ToString::to_string).collect();
        Row {
            current: name == current,
            project: contexts::project(&name).ok().flatten(),
            name,
            addresses,
            authority: link.map(|link| link.authority),
        }
    };
    Ok(std::iter::once(local).chain(contexts::names()?).map(row).collect())
}

fn use_context(global: &Global, NameArgs { name, change }: &NameArgs) -> Result<u8> {
    contexts::link(name)?;
    if change.dry_run {
        return print_planned_action(&format!("use context {name}"));
    }
    contexts::save_project(name, global.project.as_ref())?;
    contexts::set_current(name)?;
    message::done(&format!("the current context is {name}"));
    if connect::selected_context(global)?.as_ref() != Some(name) {
        message::note("  ROOST_SOCKET or ROOST_CONTEXT overrides it in this shell");
    }
    Ok(0)
}

fn delete(NameArgs { name, change }: &NameArgs) -> Result<u8> {
    if name.as_str() == LOCAL {
        return Err(Error::usage(format!("context {LOCAL} means this machine, and cannot be deleted")));
    }
    if !contexts::names()?.contains(name) {
        return Err(contexts::not_found_error(name));
    }
    if change.dry_run {
        return print_planned_action(&format!("delete context {name}"));
    }
    contexts::remove(name).map(|()| 0)
}
