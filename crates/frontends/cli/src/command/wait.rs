//! `roost wait`, which waits for containers to exit, and `roost port`, which lists a container's published ports.

use crate::{
    output,
    parser::values::PortArg,
    progress::{self, WaitOptions, WaitState},
    resource::batch::Batch,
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
    /// The containers, as [server:]name or job/number
    #[arg(required = true)]
    pub targets: Vec<String>,
}

/// The timeout of `roost wait`, which is effectively unlimited.
const MAX_WAIT: Duration = Duration::from_secs(365 * 86_400);

/// Runs `roost wait`.
pub async fn wait(client: &Client, args: WaitArgs) -> Result<u8> {
    let mut all = Batch::default();
    for target in &args.targets {
        if let Some(code) = all.record(wait_for_exit_code(client, target).await)? {
            output::print(&format!("{code}\n"))?;
        }
    }
    Ok(all.exit_code())
}

async fn wait_for_exit_code(client: &Client, target: &str) -> Result<i32> {
    client.get::<ContainerView>(&format!("{}/{}", path::CONTAINERS, path::segment(target))).await?;
    let judge = |view: &ContainerView| match (view.phase, view.exit_code) {
        (Some(Phase::Exited | Phase::BackOff), Some(_)) => WaitState::Reached,
        (Some(Phase::Failed), _) => progress::running_state(view),
        _ => WaitState::Pending { done: 0, total: 1, message: "runs".to_owned() },
    };
    let watch = format!("{}/{}?watch=true", path::CONTAINERS, path::segment(target));
    let (view, _) = progress::wait_until(client, WaitOptions { name: target, path: &watch, timeout: MAX_WAIT }, judge).await?;
    let code = view.and_then(|view| view.exit_code);
    code.ok_or_else(|| Error::not_found(format!("container {target} was removed before its exit code was known")))
}

/// List the published ports of a container
///
/// Example: roost port web 80
#[derive(Args)]
pub struct PortCommandArgs {
    /// The container, as [server:]name or job/number
    pub target: String,
    /// Show only this container port, such as 80 or 53/udp
    pub port: Option<PortArg>,
}

/// Runs `roost port`.
pub async fn port(client: &Client, args: PortCommandArgs) -> Result<()> {
    let view: ContainerView = client.get(&format!("{}/{}", path::CONTAINERS, path::segment(&args.target))).await?;
    let Some(PortArg(wanted)) = args.port else {
        let lines = view.publish.iter().map(|port| {
            let (inside, outside) = (port.container_ports().span(), port.host_ports().span());
            format!("{inside}/{} -> {}:{outside}\n", port.protocol.as_str(), port.listen_address())
        });
        return output::print(&lines.collect::<String>());
    };
    let found = view.publish.iter().filter_map(|port| port.for_container_port(wanted.container, wanted.protocol));
    let lines: String = found.map(|port| format!("{}:{}\n", port.listen_address(), port.host)).collect();
    if lines.is_empty() {
        let port = wanted.protocol.format_port(wanted.container);
        return Err(Error::not_found(format!("no port of the server is forwarded to port {port} of {}", args.target)));
    }
    output::print(&lines)
}
