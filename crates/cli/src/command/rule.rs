//! Rules between networks.

use crate::{
    output::{Column, ListArgs, column, or_dash},
    parser::flags::DryRunArgs,
    resource::{self, DeleteArgs, ResourceRef, ShowArgs},
};
use api::{
    Error, Name, Result, path,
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
    /// Delete rules. What they let through ends with its connections
    ///
    /// Example: roost rule delete blue-red-5432
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

/// Let containers of one network connect to those of another, or keep them from it. Without a rule nobody does; where several hold, deny does
///
/// Example: roost rule add allow blue red 5432
#[derive(Args)]
#[command(alias = "create")]
pub struct AddArgs {
    /// What it does
    #[arg(value_enum)]
    pub action: ActionArg,
    /// The network of who connects; default is the cluster's own
    pub from: Name,
    /// The network of who is connected to
    pub to: Name,
    /// Only this port, as 5432 or 53/udp
    pub port: Option<String>,
    /// Its name; made of the networks and the port when absent
    #[arg(long)]
    pub name: Option<Name>,
    #[command(flatten)]
    pub change: DryRunArgs,
}

/// What a rule does.
#[derive(Clone, Copy, ValueEnum)]
pub enum ActionArg {
    /// Let through
    Allow,
    /// Keep out what another rule lets through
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

/// `5432`, `5432/tcp`, `53/udp`.
fn parse_port(text: &str) -> Result<(u16, Protocol)> {
    let (number, protocol) = match text.split_once('/') {
        None | Some((_, "tcp")) => (text.trim_end_matches("/tcp"), Protocol::Tcp),
        Some((number, "udp")) => (number, Protocol::Udp),
        Some(_) => ("", Protocol::Tcp),
    };
    let number = number.parse().map_err(|_| Error::usage(format!("{text:?} is no port: write it as 5432 or 53/udp")))?;
    Ok((number, protocol))
}

/// Runs a command about rules.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Add(args) => add(client, args).await,
        Command::List(args) => resource::print_list(client, &path::resources(Kind::Rule), COLUMNS, &args).await.map(|()| 0),
        Command::Show(args) => resource::show(client, Kind::Rule, &args).await,
        Command::Delete(args) => resource::delete(client, Kind::Rule, &args).await,
    }
}

async fn add(client: &Client, args: AddArgs) -> Result<u8> {
    let port = args.port.as_deref().map(parse_port).transpose()?;
    let action = match args.action {
        ActionArg::Allow => Action::Allow,
        ActionArg::Deny => Action::Deny,
    };
    let name = match args.name {
        Some(name) => name,
        None => {
            let parts = [args.from.to_string(), args.to.to_string()].into_iter();
            let parts = parts.chain(port.map(|(port, protocol)| protocol.format_port(port).replace('/', "-")));
            Name::parse("rule", &parts.collect::<Vec<_>>().join("-")).map_err(|error| error.hint("say --name"))?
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
        let read = |text| parse_port(text).ok();
        assert_eq!(read("5432"), Some((5432, Protocol::Tcp)));
        assert_eq!((read("5432/tcp"), read("53/udp")), (Some((5432, Protocol::Tcp)), Some((53, Protocol::Udp))));
        assert_eq!((read("53/sctp"), read("http"), read("70000")), (None, None, None));
    }
}
