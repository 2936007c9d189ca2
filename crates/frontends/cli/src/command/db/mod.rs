//! `roost db`: manages MariaDB and PostgreSQL instances.

mod change;
mod clients;
mod data;
mod extensions;
mod lifecycle;
mod settings;
mod upgrade;
mod users;

use super::exec_attach;
use crate::{
    client::change::print_dry_run,
    managed_service::{
        self, Row, Table,
        creation::{Creation, request_body, requested_image},
        join_cell,
    },
    output::{self, Format, ListArgs, column, message, or_dash, wide},
    parser::flags::DryRunArgs,
    resource::{self, DeleteArgs, ResourceRef},
};
use api::{
    Name, Result,
    network::request_chain::control_command,
    path,
    primitives::name::database_volume,
    resource::{
        Db, Kind, RecordView, Spec,
        db::{Engine, Extension},
    },
    view::{ChangeSummary, ServerView},
};
use clap::{Args, Subcommand, ValueEnum};
use http::Method;
use std::collections::BTreeMap;
use users::PasswordArgs;
use wire::client::Client;

#[derive(Subcommand)]
pub enum Command {
    Add(AddArgs),
    /// List database instances
    ///
    /// Example: roost db list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show the settings of an instance, or its generated passwords
    ///
    /// Example: roost db show mysql1 --password
    Show {
        #[command(flatten)]
        show: resource::ShowArgs,
        /// Print the generated passwords instead. Each is shown only once. If there are several, select one with --user or all
        /// with -o json
        #[arg(long)]
        password: bool,
        /// The user whose password to print
        #[arg(long, requires = "password")]
        user: Option<String>,
    },
    /// Delete database instances
    ///
    /// The data stays in its volume, and a new instance with the same name reuses it.
    ///
    /// Example: roost db delete mysql1
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
    /// Run the engine's client as the administrator, interactively or with SQL on standard input
    ///
    /// Example: roost db shell mysql1 wordpress
    Shell {
        /// Name of the database instance
        name: Name,
        /// The database to connect to
        database: Option<String>,
    },
    #[command(flatten)]
    Users(users::Command),
    #[command(flatten)]
    Data(data::Command),
    #[command(flatten)]
    Life(lifecycle::Command),
    #[command(flatten)]
    Settings(settings::Command),
    Extensions(extensions::ExtensionsArgs),
    Upgrade(upgrade::UpgradeArgs),
}

#[derive(Clone, Copy, ValueEnum)]
pub enum EngineArg {
    /// MariaDB
    #[value(alias = "mariadb")]
    Mysql,
    /// PostgreSQL
    #[value(alias = "postgres")]
    Postgresql,
}

/// Create a database instance with one user and one database
///
/// Example: roost db add mysql s1 wordpress wordpress
///
/// Example: roost db add postgresql s1 shop shop -a 10.0.0.0/16 --replica s2
#[derive(Args)]
pub struct AddArgs {
    /// The database engine
    pub engine: EngineArg,
    /// The server that stores the instance's data
    pub server: Name,
    /// Name of the user to create
    pub user: String,
    /// Name of the database to create for that user
    pub database: String,
    /// Name of the instance (default: mysql1, postgresql1, …)
    #[arg(short, long)]
    pub name: Option<Name>,
    #[command(flatten)]
    pub allow: clients::AllowFlag,
    #[command(flatten)]
    pub password: PasswordArgs,
    /// Keep a read-only replica on this server
    #[arg(long, value_name = "SERVER")]
    pub replica: Option<Name>,
    /// An image of the engine, based on Debian, Ubuntu or Alpine (default: built from Debian's packages)
    #[arg(long)]
    pub image: Option<String>,
    /// The major version: 10.11 or 11.8 of MariaDB, 15 or 17 of PostgreSQL (default: that of existing data, or the newer)
    #[arg(long, value_name = "VERSION", conflicts_with = "image")]
    pub engine_version: Option<String>,
    /// Create this PostgreSQL extension in each database: pgvector or postgis; can be repeated
    #[arg(long = "extension", value_name = "NAME")]
    pub extensions: Vec<Extension>,
    #[command(flatten)]
    pub settings: settings::SettingsArgs,
    #[command(flatten)]
    pub change: DryRunArgs,
}

fn spec(row: &Row) -> Option<&Db> {
    if let Spec::Db(spec) = &row.view.record.spec { Some(spec) } else { None }
}

const TABLE: Table = Table {
    kinds: &[Kind::Db],
    filter: |_| true,
    columns: &[
        column("NAME", |row| row.view.record.name.to_string()),
        column("ENGINE", |row| or_dash(spec(row).map(|spec| spec.engine.as_str()))),
        column("SERVER", |row| or_dash(spec(row).map(|spec| &spec.server))),
        column("ADDRESS", |row| {
            let of_primary = row.view.runs.first().and_then(|run| run.address);
            or_dash(spec(row).and_then(|spec| Some(format!("{}:{}", spec.history.address.or(of_primary)?, spec.engine.port()))))
        }),
        column("DATABASES", |row| join_cell(spec(row).iter().flat_map(|spec| &spec.databases))),
        column("USERS", |row| join_cell(spec(row).iter().flat_map(|spec| spec.users.keys()))),
        column("ALLOWED", |row| join_cell(spec(row).iter().flat_map(|spec| spec.allowed()))),
        column("REPLICA", |row| or_dash(spec(row).and_then(|spec| spec.replica.as_ref()))),
        column("FAILOVER", |row| or_dash(spec(row).map(Db::describe_failover))),
        column("STATE", state),
        wide("TLS", |row| or_dash(spec(row).map(|spec| spec.tls.mode.as_str()))),
        wide("MEMORY", |row| or_dash(spec(row).and_then(|spec| spec.limits.memory))),
        wide("CPU", |row| or_dash(spec(row).and_then(|spec| spec.limits.cpu))),
        wide("LAG", |row| or_dash(row.chain.lag)),
        wide("CONNECTIONS", |row| or_dash(row.chain.connections)),
    ],
};

/// Returns the STATE column: the primary's state, or `degraded` if the primary is ready but the replica is not replicating,
/// or should be synchronous and is not.
fn state(row: &Row) -> String {
    if spec(row).is_some_and(|spec| spec.upgrades.active().is_some()) {
        return "upgrading".to_owned();
    }
    let has_fault = spec(row).is_some_and(Db::lacks_standby) || row.chain.links.iter().any(|link| link.fault.is_some());
    let is_impaired = row.view.diagnosed().is_healthy() && has_fault;
    if is_impaired { "degraded" } else { row.view.state() }.to_owned()
}

const fn db_ref(name: &Name) -> ResourceRef<'_> {
    ResourceRef { kind: Kind::Db, name }
}

/// Returns the API path that starts an operation on an instance.
fn action_path(name: &Name, action: &str) -> String {
    format!("{}/{action}", resource::resource_path(Kind::Db, name))
}

/// Asks the manager to cancel an operation, which it then undoes.
async fn cancel(client: &Client, id: &str) -> Result<()> {
    client.delete::<_, ChangeSummary>(&crate::client::operation::path_of(id), &()).await.map(drop)
}

/// Runs a `roost db` subcommand.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Add(args) => add(client, args).await,
        Command::List(args) => managed_service::list(client, &TABLE, &args).await,
        Command::Show { show, password: false, .. } => print_instance(client, &show).await.map(|()| 0),
        Command::Show { show, password: true, user } => print_passwords(client, &show, user).await.map(|()| 0),
        Command::Delete(args) => delete(client, &args).await,
        Command::Shell { name, database } => {
            resource::get::<Db>(client, Kind::Db, &name).await?;
            exec_attach::exec_interactive(client, &name, control_command(&["shell"]).into_iter().chain(database).collect()).await
        }
        Command::Users(command) => users::run(client, command).await,
        Command::Data(command) => data::run(client, command).await,
        Command::Life(command) => lifecycle::run(client, command).await,
        Command::Settings(command) => settings::run(client, command).await,
        Command::Extensions(args) => extensions::run(client, args).await,
        Command::Upgrade(args) => upgrade::run(client, args).await,
    }
}

async fn add(client: &Client, args: AddArgs) -> Result<u8> {
    let engine = match args.engine {
        EngineArg::Mysql => Engine::Mysql,
        EngineArg::Postgresql => Engine::Postgresql,
    };
    let mut account = args.password.account(&args.user).await?;
    account.databases.insert(args.database.clone());
    let mut spec = Db {
        engine,
        server: args.server,
        replica: args.replica,
        failover: Default::default(),
        image: requested_image(args.image),
        allow: args.allow.iter().map(|range| range.0).collect(),
        databases: [args.database].into(),
        extensions: args.extensions.into_iter().collect(),
        users: [(args.user, account)].into(),
        clients: args.allow.named_clients(),
        replication: Default::default(),
        publish: Vec::new(),
        stopped: false,
        settings: Default::default(),
        limits: Default::default(),
        tls: Default::default(),
        upgrades: Default::default(),
        history: Default::default(),
    };
    args.settings.read()?.apply(&mut spec);
    let mut body = request_body(&spec, &[])?;
    body["tls"] = request_body(&spec.tls, &[("mode", args.settings.has_tls_mode())])?;
    let creation = Creation { engine_version: args.engine_version, ..Creation::new(Kind::Db, args.name, &args.change) };
    let (name, added) = &creation.send(client, &body).await?;
    if args.change.dry_run {
        return print_dry_run(added);
    }
    added.actions().skip(1).for_each(|line| message::note(&format!("  {line}")));
    lifecycle::wait_until_ready(client, name).await?;
    clients::print_allowed_clients(client, name).await?;
    users::print_password_hint(client, name).await?;
    if let Some(id) = &added.operation {
        change::follow(client, name, id).await?;
    }
    Ok(0)
}

/// Prints an instance. The form for people ends with the state of its automatic fail-over.
async fn print_instance(client: &Client, args: &resource::ShowArgs) -> Result<()> {
    let view: RecordView = client.get(&resource::resource_path(Kind::Db, &args.name)).await?;
    let failover = match &view.record.spec {
        Spec::Db(db) if db.failover.is_automatic() && args.output == Format::Table => Some(db.describe_failover()),
        _ => None,
    };
    output::print_object(view, &[], args.output)?;
    failover.map_or(Ok(()), |text| output::print(&format!("\nfail-over: {text}\n")))
}

async fn print_passwords(client: &Client, args: &resource::ShowArgs, user: Option<String>) -> Result<()> {
    // If several users have new passwords, require a choice: the output is often piped into a secret, which must hold only one.
    let (_, spec): (_, Db) = resource::get(client, Kind::Db, &args.name).await?;
    let unseen: Vec<&str> = spec.users.iter().filter(|(_, own)| own.unseen).map(|(user, _)| user.as_str()).collect();
    if unseen.len() > 1 && user.is_none() && args.output != Format::Json {
        return Err(api::Error::usage(format!(
            "{} has new passwords of {}: choose one with --user",
            args.name,
            unseen.join(", ")
        )));
    }
    let whose = user.map(|user| format!("?user={}", api::path::segment(&user))).unwrap_or_default();
    let all: BTreeMap<String, String> =
        client.send(Method::POST, &format!("{}/passwords{whose}", resource::resource_path(Kind::Db, &args.name)), &()).await?;
    match all.first_key_value() {
        // Only a terminal gets a line end, so that a pipe into `secret add` stores exactly the password.
        Some((_, only)) if all.len() == 1 && args.output != Format::Json => {
            let end = if std::io::IsTerminal::is_terminal(&std::io::stdout()) { "\n" } else { "" };
            output::print(&format!("{only}{end}"))
        }
        _ => output::print_object(all, &[], args.output),
    }
}

async fn delete(client: &Client, args: &DeleteArgs) -> Result<u8> {
    let before = resource::fetch_all(client, &[Kind::Db]).await?;
    let code = managed_service::delete(client, Kind::Db, args).await?;
    let servers: Vec<ServerView> = client.get(path::SERVERS).await?;
    for record in before.iter().map(|view| &view.record).filter(|record| code == 0 && args.names.contains(&record.name)) {
        if let (name, Spec::Db(spec)) = (&record.name, &record.spec) {
            message::note(&describe_remaining_data(name, spec, |server| servers.iter().any(|view| view.spec.name == *server)));
        }
    }
    Ok(code)
}

/// Describes where the data of a deleted instance remains. The suggested `volume delete` command names the server, so that it
/// cannot delete a replica's copy instead.
fn describe_remaining_data(name: &Name, Db { server, replica, .. }: &Db, is_member: impl Fn(&Name) -> bool) -> String {
    if is_member(server) {
        return format!(
            "the data of {name} is kept on {server}; to delete it: roost volume delete {} --server {server}",
            database_volume(name)
        );
    }
    let copy = replica.as_ref().filter(|replica| is_member(replica));
    let copy = copy.map(|replica| format!("; its replica's copy is kept on {replica}, in volume {}", database_volume(name)));
    format!("the data of {name} was on {server}, which is no longer in the cluster{}", copy.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_hint_deletes_the_only_copy_that_is_left() {
        let spec = r#"{"engine": "mysql", "server": "s2", "replica": "s1", "image": {"name": "a"}, "replication": {}}"#;
        let (name, spec) = ("db".parse().unwrap(), api::json::from_str(spec).unwrap());
        assert!(describe_remaining_data(&name, &spec, |_| true).ends_with("db.db --server s2"));
        let said = describe_remaining_data(&name, &spec, |server| server.as_str() == "s1");
        assert!(said.contains("copy is kept on s1") && !said.contains("delete"), "{said}");
        assert!(!describe_remaining_data(&name, &spec, |_| false).contains("kept"));
    }
}
