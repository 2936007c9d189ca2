//! `wait` and `port`: two answers that scripts ask for.

use crate::{
    output,
    ports::PortArg,
    progress::{self, Awaited, Standing},
    several::Several,
};
use api::{Error, Result, path, report::Phase, view::ContainerView};
use clap::Args;
use std::time::Duration;
use wire::client::Client;

/// Wait until containers have ended, and print their exit codes
///
/// Example: roost wait c1
#[derive(Args)]
pub struct WaitArgs {
    /// [server:]name, or job/number
    #[arg(required = true)]
    pub targets: Vec<String>,
}

/// Nobody waits longer.
const LONGEST: Duration = Duration::from_secs(365 * 86_400);

/// `roost wait`.
pub async fn wait(client: &Client, args: WaitArgs) -> Result<u8> {
    let mut all = Several::default();
    for target in &args.targets {
        if let Some(code) = all.one(ended(client, target).await)? {
            output::print(&format!("{code}\n"))?;
        }
    }
    Ok(all.code())
}

async fn ended(client: &Client, target: &str) -> Result<i32> {
    client.get::<ContainerView>(&format!("{}/{}", path::CONTAINERS, path::segment(target))).await?;
    let judge = |view: &ContainerView| match (view.phase, view.exit_code) {
        (Some(Phase::Exited | Phase::BackOff), Some(_)) => Standing::True,
        (Some(Phase::Failed), _) => progress::running(view),
        _ => Standing::Under { done: 0, of: 1, word: "runs".to_owned() },
    };
    let watch = format!("{}/{}?watch=true", path::CONTAINERS, path::segment(target));
    let (view, _) = progress::follow(client, Awaited { name: target, path: &watch, timeout: LONGEST }, judge).await?;
    let code = view.and_then(|view| view.exit_code);
    code.ok_or_else(|| Error::not_found(format!("container {target} was removed before its exit code was known")))
}

/// List the published ports of a container
///
/// Example: roost port web 80
#[derive(Args)]
pub struct PortsOfArgs {
    /// [server:]name, or job/number
    pub target: String,
    /// Only this port of the container: 80, 53/udp
    pub port: Option<PortArg>,
}

/// `roost port`.
pub async fn port(client: &Client, args: PortsOfArgs) -> Result<()> {
    let view: ContainerView = client.get(&format!("{}/{}", path::CONTAINERS, path::segment(&args.target))).await?;
    let Some(PortArg(wanted)) = args.port else {
        let lines = view.publish.iter().map(|port| {
            let (inside, outside) = (port.container_ports().span(), port.host_ports().span());
            format!("{inside}/{} -> {}:{outside}\n", port.protocol.word(), port.listens())
        });
        return output::print(&lines.collect::<String>());
    };
    let found = view.publish.iter().filter_map(|port| port.for_container_port(wanted.container, wanted.protocol));
    let lines: String = found.map(|port| format!("{}:{}\n", port.listens(), port.host)).collect();
    if lines.is_empty() {
        let port = wanted.protocol.port(wanted.container);
        return Err(Error::not_found(format!("no port of the server leads to port {port} of {}", args.target)));
    }
    output::print(&lines)
}
