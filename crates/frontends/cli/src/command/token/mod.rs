//! `roost token`: manages join tokens, registry tokens and API tokens.

mod api_token;

use crate::{
    client::change::{Route, print_planned_action, send_dry_run},
    output::{self, Column, ListArgs, column, or_dash},
    parser::flags::DryRunArgs,
};
use api::{Result, Span, image::registry::Access, path, view::Token};
use clap::{Args, Subcommand};
use http::Method;
use wire::client::Client;

#[derive(Subcommand)]
pub enum TokenCommand {
    Create(CreateArgs),
    /// List tokens, without their secrets, which are not stored
    ///
    /// Example: roost token list
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Revoke a token
    ///
    /// Example: roost token revoke 1f2e3d4c5b6a
    #[command(visible_alias = "rm")]
    Revoke {
        /// The token's ID, as shown in the list
        id: String,
        #[command(flatten)]
        change: DryRunArgs,
    },
}

/// Create and print a token for joining servers, for the registry, or for the API
///
/// For a laptop, a pipeline or Prometheus: roost token create --role read --expires 30d --link
///
/// The registry accepts the token as the password of any user: roost token create --registry --push | docker login -u token
/// --password-stdin 127.0.0.1:7445
///
/// Example: roost join $(roost token create)
#[derive(Args)]
pub struct CreateArgs {
    /// Lifetime of the token (default: 24h for joining, 90d for the API, a year for the registry)
    #[arg(long, visible_alias = "expires", value_name = "DURATION")]
    pub valid: Option<Span>,
    /// Number of servers that may join with the token
    #[arg(long, default_value_t = 1)]
    pub uses: u32,
    /// Make those servers workers, which run instances but have no administrator's rights
    #[arg(long, conflicts_with_all = ["registry", "role", "user"])]
    pub worker: bool,
    /// Create a token for pulling from the cluster's registry
    #[arg(long, conflicts_with = "uses")]
    pub registry: bool,
    /// With --registry: also allow pushing and deleting
    #[arg(long, requires = "registry")]
    pub push: bool,
    /// Print cloud-init user data that installs Roost on a new machine and joins it with this token
    #[arg(long, conflicts_with = "registry")]
    pub cloud_init: bool,
    #[command(flatten)]
    pub bearer: api_token::BearerArgs,
    #[command(flatten)]
    pub change: DryRunArgs,
}

const COLUMNS: &[Column<Token>] = &[
    column("ID", |token| token.id.clone()),
    column("EXPIRES", |token| token.expires.to_string()),
    column("USES-LEFT", |token| if token.uses_left == 0 { String::new() } else { token.uses_left.to_string() }),
    column("FOR", |token| match token.registry {
        None if token.worker => "joining as a worker".to_owned(),
        None => token.api.as_ref().map_or_else(
            || "joining".to_owned(),
            |api| {
                let mut text = api.grant.role.to_string() + if api.stack { " (stack)" } else { "" };
                text.extend(api.grant.user.iter().map(|user| format!(" {user}")));
                text.extend(api.project.iter().map(|project| format!(" in {project}")));
                text
            },
        ),
        Some(access) => format!("registry, to {access:?}").to_lowercase(),
    }),
    column("LAST-USED", |token| token.api.as_ref().map(|api| or_dash(api.last_used)).unwrap_or_default()),
    column("DESCRIPTION", |token| token.api.as_ref().map(|api| api.grant.description.clone()).unwrap_or_default()),
];

/// Runs a `roost token` subcommand.
pub async fn run(client: &Client, command: TokenCommand) -> Result<u8> {
    match command {
        TokenCommand::Create(args) if args.bearer.is_requested() => {
            api_token::create(client, args.bearer, args.valid, args.change.dry_run).await
        }
        TokenCommand::Create(args) if args.change.dry_run && args.registry => {
            print_planned_action("create a token for the registry")
        }
        TokenCommand::Create(args) if args.change.dry_run => {
            print_planned_action(&format!("create a token for {}", output::counted(args.uses, "server")))
        }
        TokenCommand::Create(args) => {
            let access = if args.push { Access::Push } else { Access::Pull };
            let registry = args.registry.then_some(access);
            let mut grant = serde_json::json!({"valid": args.valid, "uses": args.uses, "registry": registry});
            if args.worker {
                grant["worker"] = true.into();
            }
            let token: Token = client.send(Method::POST, path::TOKENS, &grant).await?;
            if args.cloud_init {
                return output::print(&super::server::user_data(client, &token.token.unwrap_or_default()).await?).map(|()| 0);
            }
            output::print(&(token.token.unwrap_or_default() + "\n")).map(|()| 0)
        }
        TokenCommand::List(args) => output::list(client.get::<Vec<Token>>(path::TOKENS).await?, COLUMNS, &args).map(|()| 0),
        TokenCommand::Revoke { id, change } => {
            let path = format!("{}/{}", path::TOKENS, path::segment(&id));
            if change.dry_run {
                return send_dry_run(client, Route::delete(&path), &()).await;
            }
            // Do not wait for the change to apply: that needs another request, and the revoked token may be this client's own.
            client.send::<_, api::view::ChangeSummary>(Method::DELETE, &path, &()).await.map(|_| 0)
        }
    }
}
