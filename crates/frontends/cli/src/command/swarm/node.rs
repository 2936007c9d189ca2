//! `roost node`: translates Docker Swarm's commands for nodes to those of `roost server`.

use super::{
    line::{Line, WaitArgs, line},
    unsupported::OutputFlagSet,
};
use crate::{
    command::server::{self, DemoteArgs, PromoteArgs, ServerCommand},
    docker::ignored_flags::IgnoredFlags,
    output::ListArgs,
    parser::values::PairArg,
    progress,
};
use api::{Error, Name, Result};
use clap::{ArgGroup, Args, Subcommand};
use wire::client::Client;

#[derive(Subcommand)]
pub enum NodeCommand {
    /// List servers, as Docker Swarm lists nodes
    ///
    /// Example: roost node ls --filter role=manager
    #[command(visible_alias = "ls")]
    List {
        #[command(flatten)]
        list: ListArgs,
        #[command(flatten)]
        unsupported: IgnoredFlags<OutputFlagSet>,
    },
    Update(UpdateArgs),
    /// Make servers managers, as in Docker Swarm
    ///
    /// Example: roost node promote s2 s3
    Promote(PromoteArgs),
    /// Make managers ordinary servers, as in Docker Swarm
    ///
    /// Example: roost node demote s2 s3
    Demote(DemoteArgs),
}

/// Drain, label, promote or demote a server, as Docker Swarm updates a node
///
/// Example: roost node update --availability drain s2
#[derive(Args)]
#[command(group(ArgGroup::new("setting").required(true).multiple(true)))]
pub struct UpdateArgs {
    /// Name of the server
    server: Name,
    /// Whether the server runs job instances: active or drain
    #[arg(long, group = "setting")]
    availability: Option<String>,
    /// Set a label
    #[arg(long, group = "setting", value_name = "KEY=VALUE")]
    label_add: Vec<PairArg>,
    /// Remove a label
    #[arg(long, group = "setting", value_name = "KEY")]
    label_rm: Vec<String>,
    /// The server's new role
    #[arg(long, group = "setting", value_parser = ["worker", "manager"])]
    role: Option<String>,
    #[command(flatten)]
    wait: WaitArgs,
}

impl UpdateArgs {
    pub fn translate(&self) -> Result<Vec<Line>> {
        if let Some(PairArg(key, _)) = self.label_add.iter().find(|label| label.1.is_empty()) {
            return Err(Error::usage(format!("a label without a value is not possible: write {key}=true")));
        }
        let (server, mut lines) = (self.server.as_str(), Vec::new());
        if !self.label_add.is_empty() || !self.label_rm.is_empty() {
            let mut set = line(&["server", "set", server]);
            set.extend(self.label_add.iter().map(|PairArg(key, value)| format!("{key}={value}")));
            set.extend(self.label_rm.iter().map(|key| format!("{}=", key.split('=').next().unwrap_or_default())));
            set.extend(self.wait.change.dry_run.then(|| "--dry-run".to_owned()));
            lines.push(set);
        }
        let availability = match self.availability.as_deref() {
            None => None,
            Some("active") => Some("undrain"),
            Some("drain") => Some("drain"),
            Some(other) => return Err(Error::usage(format!("--availability {other} is not possible: use active or drain"))),
        };
        let role = self.role.as_deref().map(|role| if role == "manager" { "promote" } else { "demote" });
        lines.extend(availability.into_iter().chain(role).map(|verb| self.wait.line(&["server", verb, server])));
        Ok(lines)
    }
}

/// Runs a `roost node` subcommand.
pub async fn run(client: &Client, command: NodeCommand) -> Result<u8> {
    let translated = match command {
        NodeCommand::List { mut list, unsupported } => {
            unsupported.report()?;
            list.filter = list.filter.iter().map(translate_filter).collect();
            ServerCommand::List(list)
        }
        NodeCommand::Update(args) => return update(client, &args).await,
        NodeCommand::Promote(args) => ServerCommand::Promote(args),
        NodeCommand::Demote(args) => ServerCommand::Demote(args),
    };
    server::run(client, translated).await
}

async fn update(client: &Client, args: &UpdateArgs) -> Result<u8> {
    let mut code = 0;
    for line in args.translate()? {
        let work = Box::pin(server::run(client, crate::parse_server_command(line)?));
        code = progress::hide_if(args.wait.quiet, work).await?.max(code);
    }
    Ok(code)
}

fn translate_filter(filter: &PairArg) -> PairArg {
    let (column, text) = match (filter.0.as_str(), filter.1.as_str()) {
        ("role", "worker") => ("role", "server"),
        ("label" | "node.label", text) => ("labels", text),
        ("id", text) => ("name", text),
        other => other,
    };
    PairArg(column.to_owned(), text.to_owned())
}
