//! `roost ip`: gives a container a static IP address.

use super::lifecycle::{self, Action, PowerArgs};
use crate::{
    client::change::{Route, apply_change},
    output::message,
    parser::flags::ChangeArgs,
    progress::{self, WaitOptions, WaitState},
};
use api::{Name, Result, path, report::Phase, view::ContainerView};
use clap::{Args, Subcommand};
use serde_json::json;
use std::net::Ipv4Addr;
use wire::client::Client;

#[derive(Subcommand)]
pub enum IpCommand {
    Set(SetArgs),
}

/// Give a container a static IP address
///
/// The container keeps its files and its server. A running container is restarted if its primary address changes, because its
/// processes and its /etc/hosts still use the old one.
///
/// Example: roost ip set web 10.0.1.50
#[derive(Args)]
pub struct SetArgs {
    /// The container, as [server:]name
    pub container: String,
    /// The IPv4 address; in a network with IPv6, the IPv6 address is derived from it
    pub address: Ipv4Addr,
    /// The network (default: the one whose subnet contains the address)
    #[arg(long)]
    pub network: Option<Name>,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Runs `roost ip set`.
pub async fn run(client: &Client, IpCommand::Set(args): IpCommand) -> Result<u8> {
    let one = format!("{}/{}", path::CONTAINERS, path::segment(&args.container));
    // Do not fail on a lookup error yet, because the change request below reports an invalid name itself.
    let before = client.get::<ContainerView>(&one).await;
    let body = json!({ "address": args.address, "network": args.network });
    let code = apply_change(client, Route::post(&format!("{one}/address")), &body, args.change.dry_run).await?;
    if args.change.dry_run {
        return Ok(code);
    }
    let awaited =
        WaitOptions { name: &args.container, path: &format!("{one}?watch=true"), timeout: args.change.timeout.duration() };
    let (after, _) = progress::wait_until(client, awaited, |view: &ContainerView| address_status(view, args.address)).await?;
    let former = before?.address;
    let Some(after) = after.filter(|after| after.address != former && after.phase == Some(Phase::Running)) else {
        progress::wait_for_routes(client).await;
        return Ok(code);
    };
    message::note(&format!("restarting {} with address {}", after.name, args.address));
    lifecycle::power(client, PowerArgs { targets: vec![args.container], change: args.change }, Action::Restart).await
}

/// Reports whether the planner has assigned the address. An unplaced container counts as done, because it gets the address when
/// it is placed.
fn address_status(view: &ContainerView, address: Ipv4Addr) -> WaitState {
    let has = view.address == Some(address) || view.leases.iter().any(|lease| lease.address == address);
    if has || view.id.is_none() { WaitState::Reached } else { lifecycle::in_progress("assigning the address") }
}
