//! `roost network keys` and `roost network rotate`: list and rotate the servers' WireGuard keys.

use crate::{
    client::{
        change::{Route, apply_change},
        watch::Watch,
    },
    output::{self, Column, ListArgs, column, message, or_dash},
    parser::flags::ChangeArgs,
};
use api::{
    Error, Kind, Name, Result, Span, Timestamp,
    network::mesh::{RotateRequest, Rotation},
    path,
    view::ServerView,
};
use clap::Args;
use wire::client::Client;

/// Rotate the servers' WireGuard keys now, or set how often Roost rotates them
///
/// Open connections are not interrupted.
///
/// Example: roost network rotate s2
#[derive(Args)]
pub struct RotateArgs {
    /// The servers whose keys to rotate (default: all servers)
    #[arg(value_name = "SERVER")]
    pub servers: Vec<Name>,
    /// Instead of rotating now, rotate each key when it reaches this age (default for a new cluster: 30d)
    #[arg(long, value_name = "DURATION", conflicts_with = "servers")]
    pub every: Option<Span>,
    #[command(flatten)]
    pub change: ChangeArgs,
}

const COLUMNS: &[Column<ServerView>] = &[
    column("SERVER", |view| view.spec.name.to_string()),
    column("PUBLIC-KEY", |view| or_dash(view.spec.facts.wireguard)),
    column("AGE", |view| Timestamp(base::env::now_millis()).since(view.spec.key_created_at()).to_string()),
    column("NAT", |view| if view.spec.mesh.nat.is_some() { "yes" } else { "no" }.to_owned()),
    column("ROTATION", |view| or_dash(view.spec.mesh.rotation.map(stage))),
];

const fn stage(rotation: Rotation) -> &'static str {
    match (rotation.new, rotation.accepted) {
        (None, _) => "making the new key",
        (Some(_), false) => "waiting for the other servers",
        (Some(_), true) => "switching",
    }
}

/// Runs `roost network keys`.
pub async fn list(client: &Client, args: &ListArgs) -> Result<u8> {
    output::list(client.get(path::SERVERS).await?, COLUMNS, args).map(|()| 0)
}

/// Runs `roost network rotate`.
pub async fn rotate(client: &Client, args: RotateArgs) -> Result<u8> {
    let ChangeArgs { detach, timeout, dry_run } = args.change;
    let request = RotateRequest { servers: args.servers, every: args.every };
    let code = apply_change(client, Route::post(path::ROTATE), &request, dry_run).await?;
    if dry_run || detach || request.every.is_some() {
        return Ok(code);
    }
    let late = |_| {
        Error::new(Kind::NotPlaced, format!("the key rotation has not finished after {timeout}, and continues in the background"))
            .hint("every server has to answer: roost server list, roost network keys")
    };
    tokio::time::timeout(timeout.duration(), wait_for_rotation(client, &request.servers)).await.map_err(late)??;
    crate::progress::wait_for_routes(client).await;
    message::done("the new keys are in use");
    Ok(0)
}

async fn wait_for_rotation(client: &Client, names: &[Name]) -> Result<()> {
    let mut lists = Watch::<Vec<ServerView>>::open(client, format!("{}?watch=true", path::SERVERS)).await?;
    let is_rotating =
        |view: &ServerView| view.spec.mesh.rotation.is_some() && (names.is_empty() || names.contains(&view.spec.name));
    while let Some(views) = lists.next_state().await? {
        if !views.iter().any(is_rotating) {
            return Ok(());
        }
    }
    Err(Error::unreachable("the manager has stopped; the key rotation continues when it is back"))
}
