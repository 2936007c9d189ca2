//! `roost rule`: manages the rules that allow or deny traffic between networks.

use crate::{
    output::{Column, ListArgs, column, or_dash},
    parser::flags::DryRunArgs,
    resource::{self, DeleteArgs, ResourceRef, ShowArgs},
};
use api::{
    Name, Result, path,
    primitives::port,
    resource::{Kind, RecordView, Rule, Spec, rule::Action},
    spec::Protocol,
};
use clap::{Args, Subcommand, ValueEnum};
use wire::client::Client;

#[derive(Subcommand)]
pub enum Command {
    Add(AddArgs),
    /// List rules
    ///
    /// Example: roost rule list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show a rule
    ///
    /// Example: roost rule show blue-red-5432
    Show(ShowArgs),
    /// Delete rules
    ///
    /// Open connections that a rule allowed are cut.
    ///
    /// Example: roost rule delete blue-red-5432
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

/// Allow or deny connections from one network to another
///
/// Without a rule, connections between networks are denied. If several rules match, deny wins.
///
/// Example: roost rule add allow blue red 5432
#[derive(Args)]
#[command(alias = "create")]
pub struct AddArgs {
    /// Whether to allow or deny the connections
    #[arg(value_enum)]
    pub action: ActionArg,
    /// The source network; the cluster's own network is called default
    pub from: Name,
    /// The destination network
    pub to: Name,
    /// Limit the rule to this port, such as 5432 or 53/udp
    pub port: Option<String>,
    /// Name of the rule (default: derived from the networks and the port)
    #[arg(long)]
    pub name: Option<Name>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// The actions that a rule can have.
#[derive(Clone, Copy, ValueEnum)]
pub enum ActionArg {
    /// Allow the connections
    Allow,
    /// Deny connections that another rule allows
    Deny,
}

fn spec(view: &RecordView) -> Option<&Rule> {
    match &view.record.spec {
        Spec::Rule(rule) => Some(rule),
        _ => None,
    }
}

const COLUMNS: &[Column<RecordView>] = &[
    column("NAME", |view| view.record.name.to_string()),
    column("ACTION", |view| or_dash(spec(view).map(|rule| rule.action.as_str()))),
    column("FROM", |view| or_dash(spec(view).map(|rule| &rule.from))),
    column("TO", |view| or_dash(spec(view).map(|rule| &rule.to))),
    column("PORT", |view| match spec(view).map(|rule| (rule.protocol, rule.port)) {
        Some((protocol, Some(port))) => protocol.format_port(port),
        _ => "all".to_owned(),
    }),
];

/// Runs a `roost rule` subcommand.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Add(args) => add(client, args).await,
        Command::List(args) => resource::print_list(client, &path::resources(Kind::Rule), COLUMNS, &args).await.map(|()| 0),
        Command::Show(args) => resource::show(client, Kind::Rule, &args).await,
        Command::Delete(args) => resource::delete(client, Kind::Rule, &args).await,
    }
}

async fn add(client: &Client, args: AddArgs) -> Result<u8> {
    let port = args.port.as_deref().map(port::with_protocol).transpose()?;
    let action = match args.action {
        ActionArg::Allow => Action::Allow,
        ActionArg::Deny => Action::Deny,
    };
    let name = match args.name {
        Some(name) => name,
        None => {
            let parts = [args.from.to_string(), args.to.to_string()].into_iter();
            let parts = parts.chain(port.map(|(port, protocol)| protocol.format_port(port).replace('/', "-")));
            Name::parse("rule", &parts.collect::<Vec<_>>().join("-")).map_err(|error| error.hint("give a name with --name"))?
        }
    };
    let (port, protocol) = port.map_or((None, Protocol::Tcp), |(port, protocol)| (Some(port), protocol));
    let rule = Rule { action, from: args.from, to: args.to, port, protocol };
    resource::add(client, ResourceRef { kind: Kind::Rule, name: &name }, &rule, &args.change).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_parsed_with_an_optional_protocol() {
        let read = |text| port::with_protocol(text).ok();
        assert_eq!(read("5432"), Some((5432, Protocol::Tcp)));
        assert_eq!((read("5432/tcp"), read("53/udp")), (Some((5432, Protocol::Tcp)), Some((53, Protocol::Udp))));
        assert_eq!((read("53/sctp"), read("http"), read("70000")), (None, None, None));
    }
}
