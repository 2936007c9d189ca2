//! The two forms of `lb set`: one setting with its value, or flags for HTTP options.

use super::{
    change::{self, SetArgs, Setting},
    options::OptionArgs,
};
use crate::{command::certificates::AcmeArgs, managed_service, parser::flags::DryRunArgs, resource::ResourceRef};
use api::{Error, Name, Result, resource::Kind};
use clap::Args;
use wire::client::Client;

/// Change a setting of a load balancer without interrupting requests
///
/// Name one setting and its value, or change several HTTP options at once with their flags.
///
/// Example: roost lb set ha1 mode leastconn
///
/// Example: roost lb set ha1 --idle-timeout 5m --trusted-proxy 192.0.2.0/24
#[derive(Args)]
pub struct SetCommand {
    /// Name of the load balancer
    lb: Name,
    /// The setting to change
    #[arg(requires = "value")]
    setting: Option<Setting>,
    /// The new value, or none to restore the default
    value: Option<String>,
    #[command(flatten)]
    options: OptionArgs,
    #[command(flatten)]
    ca: AcmeArgs,
    /// For the setting vip: the program roost-provider-NAME on the managers that routes the address
    #[arg(long, value_name = "NAME")]
    vip_provider: Option<String>,
    #[command(flatten)]
    change: DryRunArgs,
}

/// Runs `roost lb set` in either form.
pub async fn run(client: &Client, command: SetCommand) -> Result<u8> {
    let SetCommand { lb, setting, value, options, ca, vip_provider, change } = command;
    if vip_provider.is_some() && setting != Some(Setting::Vip) {
        return Err(Error::usage("--vip-provider belongs to the setting vip"));
    }
    match (setting.zip(value), options == OptionArgs::default()) {
        (Some((setting, value)), true) => change::set(client, &SetArgs { lb, setting, value, ca, vip_provider, change }).await,
        (Some(_), false) => Err(Error::usage("give either a setting with its value, or flags for HTTP options")),
        (None, true) => Err(Error::usage("nothing to change: name a setting and its value").hint("see: roost lb set --help")),
        (None, false) if ca != AcmeArgs::default() => Err(Error::usage("the flags for ACME belong to the setting acme")),
        (None, false) => {
            managed_service::edit(client, ResourceRef { kind: Kind::Lb, name: &lb }, |spec| options.apply(spec), &change).await
        }
    }
}
