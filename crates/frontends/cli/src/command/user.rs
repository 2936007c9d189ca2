//! `roost user` and `roost whoami`: users and their roles.

use crate::{
    client::change::{Route, send_dry_run},
    output::{self, Column, Format, ListArgs, column, or_dash},
    parser::flags::DryRunArgs,
};
use api::{
    Result, path,
    user::{ClusterRole, PATH, ProjectRole, UserView},
    view::{ChangeSummary, Whoami},
};
use clap::{Args, Subcommand};
use std::collections::BTreeMap;
use wire::client::Client;

#[derive(Subcommand)]
pub enum UserCommand {
    /// Add a user, who has no rights until a role is granted
    ///
    /// Example: roost user add alice
    #[command(visible_alias = "create")]
    Add(UserArgs),
    /// List users, and the groups and jobs that have roles
    ///
    /// Example: roost user list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show a user's roles
    ///
    /// Example: roost user show alice
    Show {
        /// A user, group:NAME or job:NAME
        name: String,
        /// Output format
        #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
        output: Format,
    },
    /// Delete a user, revoke their tokens and close their connections
    ///
    /// Example: roost user delete alice
    #[command(visible_alias = "rm")]
    Delete(UserArgs),
    /// Grant a role, in place of the one that the user has in the project
    ///
    /// Example: roost user grant alice deployer --project shop
    Grant(RoleArgs),
    /// Revoke a role, and close the connections that were opened with it
    ///
    /// Example: roost user revoke alice deployer --project shop
    Revoke(RoleArgs),
}

#[derive(Args)]
pub struct UserArgs {
    /// The user's name or e-mail address
    name: String,
    #[command(flatten)]
    change: DryRunArgs,
}

#[derive(Args)]
pub struct RoleArgs {
    /// A user, group:NAME for a group of the identity provider, or job:NAME
    name: String,
    /// The role; auditor and admin apply to the whole cluster
    #[arg(value_parser = ["viewer", "operator", "deployer", "owner", "auditor", "admin"])]
    role: String,
    #[command(flatten)]
    change: DryRunArgs,
}

/// Show your user, your roles and when your token expires
///
/// Example: roost whoami
#[derive(Args)]
pub struct WhoamiArgs {
    /// Output format
    #[arg(short, long, value_parser = output::format_parser(output::TEXT_FORMATS), default_value = "table")]
    output: Format,
}

const COLUMNS: &[Column<UserView>] = &[
    column("NAME", |user| user.name.clone()),
    column("CLUSTER-ROLE", |user| or_dash(user.cluster_role.map(ClusterRole::word))),
    column("PROJECTS", |user| roles_cell(&user.roles)),
    column("GROUPS", |user| or_dash(user.external.as_ref().map(|identity| identity.groups.join(", ")))),
];

const WHOAMI_COLUMNS: &[Column<Whoami>] = &[
    column("USER", |me| or_dash(me.user.as_ref())),
    column("CLUSTER", |me| me.cluster.to_string()),
    column("ROLE", |me| me.role.to_string()),
    column("PROJECTS", |me| roles_cell(&me.projects)),
    column("TOKEN", |me| or_dash(me.token.as_ref().map(|token| &token.id))),
    column("EXPIRES", |me| or_dash(me.token.as_ref().map(|token| token.expires))),
];

fn roles_cell(roles: &BTreeMap<String, ProjectRole>) -> String {
    let all: Vec<String> = roles.iter().map(|(project, role)| format!("{project}={}", role.word())).collect();
    or_dash((!all.is_empty()).then(|| all.join(", ")))
}

/// Runs `roost whoami`.
pub async fn whoami(client: &Client, args: WhoamiArgs) -> Result<u8> {
    output::print_object(client.get::<Whoami>(path::WHOAMI).await?, WHOAMI_COLUMNS, args.output).map(|()| 0)
}

/// Runs a `roost user` subcommand.
pub async fn run(client: &Client, command: UserCommand) -> Result<u8> {
    let one = |name: &str| format!("{PATH}/{}", path::segment(name));
    let role = |args: &RoleArgs| format!("{}/roles/{}", one(&args.name), args.role);
    match command {
        UserCommand::List(args) => output::list(client.get::<Vec<UserView>>(PATH).await?, COLUMNS, &args).map(|()| 0),
        UserCommand::Show { name, output } => {
            output::print_object(client.get::<UserView>(&one(&name)).await?, COLUMNS, output).map(|()| 0)
        }
        UserCommand::Add(args) => send(client, Route::put(&one(&args.name)), args.change.dry_run).await,
        UserCommand::Delete(args) => send(client, Route::delete(&one(&args.name)), args.change.dry_run).await,
        UserCommand::Grant(args) => send(client, Route::put(&role(&args)), args.change.dry_run).await,
        UserCommand::Revoke(args) => send(client, Route::delete(&role(&args)), args.change.dry_run).await,
    }
}

/// Sends a change without a further request, because it may remove the caller's own rights.
async fn send(client: &Client, to: Route<'_>, dry_run: bool) -> Result<u8> {
    if dry_run {
        return send_dry_run(client, to, &()).await;
    }
    client.send::<_, ChangeSummary>(to.method, to.path, &()).await.map(|_| 0)
}
