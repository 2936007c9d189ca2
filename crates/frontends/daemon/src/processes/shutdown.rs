//! Has the agent stop the containers when the daemon ends because the machine is shutting down.
//!
//! systemd stops the service in the same way for a restart, an upgrade and a shutdown, so the daemon asks it for the reason. This
//! needs nothing from the unit file, which `roost cluster upgrade` does not replace.

use crate::{
    config,
    processes::{supervisor, systemd_notify},
};
use http::Method;
use nix::sys::signal::Signal;
use std::{path::Path, process::Command, time::Duration};
use wire::client::{Client, outage};

/// How often the agent is asked for its progress.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long the agent may fail to answer. Each shim then stops its own pod, when the init system signals the remaining processes.
const AGENT_TIMEOUT: Duration = Duration::from_secs(15);
/// How far each poll moves systemd's time-out ahead. It covers an unanswered request and the exit of the daemon's children.
const EXTENSION: Duration = Duration::from_secs(60);

/// Waits until the agent has stopped all containers, if `signal` ends the daemon because of a shutdown. The manager keeps running
/// meanwhile, so that it can withdraw them from traffic.
pub fn stop_containers_if_due(signal: Signal) {
    if signal != supervisor::SHUT_DOWN && !is_systemd_stopping() {
        return;
    }
    tracing::info!("the machine is shutting down: stopping its containers");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime.map_err(|error| error.to_string()).and_then(|runtime| runtime.block_on(poll_agent())) {
        Ok(()) => tracing::info!("the containers have stopped"),
        Err(error) => tracing::error!(error, "the containers cannot be stopped in order"),
    }
}

/// Whether systemd runs this machine, and is powering it off or rebooting it (systemctl(1), `is-system-running`).
fn is_systemd_stopping() -> bool {
    let state = || Command::new("systemctl").arg("is-system-running").output();
    Path::new("/run/systemd/system").exists() && state().is_ok_and(|state| state.stdout.trim_ascii() == b"stopping")
}

/// Asks the agent to shut down until it has finished. The agent limits the time that each pod may take.
async fn poll_agent() -> Result<(), String> {
    let agent = Client::unix(config::run_path(outage::SOCKET)).with_timeout(AGENT_TIMEOUT);
    let mut answered = base::env::instant();
    loop {
        systemd_notify::extend_timeout(EXTENSION, "stopping the containers");
        match agent.send::<(), usize>(Method::POST, agent::SHUTDOWN_PATH, &()).await {
            Ok(0) => return Ok(()),
            Ok(_) => answered = base::env::instant(),
            Err(error) if answered.elapsed() >= AGENT_TIMEOUT => return Err(error.message),
            Err(_) => {}
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
