//! Commands on a server whose manager is unreachable: `ls`, `ps`, `logs` and `exec` go to the server's agent, and others fail quickly.

use crate::{args::Command, client::connect, output::message};
use api::{Error, Kind, Result, Target, cluster::managers::Leadership, path, view::ContainerView};
use std::time::Duration;
use tokio::{
    sync::Notify,
    time::{sleep, timeout, timeout_at},
};
use wire::client::{
    Client,
    outage::{self, Outage},
};

/// How long to wait for the manager before asking the agent, which may still report an outage after the manager is back.
const HEAD_START: Duration = Duration::from_secs(1);
/// The maximum time to wait for the manager or the agent. It exceeds the three seconds without contact after which an agent
/// declares an outage.
const DECISION_TIMEOUT: Duration = Duration::from_secs(4);
/// How long to wait for the manager before asking whether it holds the request for an election.
const ELECTION_CHECK_DELAY: Duration = Duration::from_millis(250);
/// The pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Returns the client for a command: the manager's, or during an outage that of this server's agent.
pub async fn choose_client(manager: Client, command: &mut Command) -> Result<Client> {
    let socket = manager.socket().map(|socket| socket.with_file_name(outage::SOCKET)).filter(|socket| socket.exists());
    // `version` works without a cluster.
    let Some(agent) = socket.filter(|_| !matches!(command, Command::Version(_))).map(Client::unix) else { return Ok(manager) };
    let detected = detect(&manager, &agent).await.map_err(|error| sandbox_server_down(&manager).unwrap_or(error))?;
    let Some(Outage { server, error }) = detected else { return Ok(manager) };
    // The agent knows only stored names, so `web` would mean the default project's container.
    if manager.project().is_some_and(|name| name != api::project::DEFAULT && name != api::project::ALL) {
        return Err(error.detail("with --all-projects, ls, ps, logs and exec work on this server's containers"));
    }
    let note = format!("{}: showing only the containers of this server, {server}", error.message);
    match command {
        Command::Ls(args) if args.list.watch => return Err(error),
        Command::Ls(_) | Command::Ps(_) => message::note(&note),
        Command::Logs(args) => {
            args.ignores_stacks = true;
            let containers: Vec<ContainerView> = agent.get(path::CONTAINERS).await?;
            let targets: Vec<String> = args.targets.iter().flat_map(|target| local_instances(target, &containers)).collect();
            if std::mem::replace(&mut args.targets, targets.clone()) != targets {
                message::note(&note);
            }
        }
        Command::Exec(_) => {}
        _ => return Err(error),
    }
    Ok(agent)
}

/// Waits until the manager answers (`None`) or the agent reports an outage. A normal restart of the manager is over before the
/// agent would report one.
async fn detect(manager: &Client, agent: &Client) -> Result<Option<Outage>> {
    let failed = Notify::new();
    let declared = async {
        let _ = timeout(HEAD_START, failed.notified()).await;
        loop {
            if let Ok(Some(outage)) = agent.get::<Option<Outage>>(outage::PATH).await {
                return outage;
            }
            sleep(RETRY_PAUSE).await;
        }
    };
    // One of several managers answers this at once, also while it holds other requests and the agent has no leader.
    let leadership = async {
        sleep(ELECTION_CHECK_DELAY).await;
        manager.get::<Leadership>(path::AGENT_LEADER).await
    };
    tokio::select! {
        biased;
        answered = wait_for_manager(manager, &failed) => match answered {
            Err(error) if connect::is_no_quorum(&error) => {
                Ok(agent.get::<Option<Outage>>(outage::PATH).await.ok().flatten().map(|outage| Outage { error, ..outage }))
            }
            other => other.map(|()| None),
        },
        Ok(_) = leadership => Ok(None),
        outage = declared => Ok(Some(outage)),
    }
}

/// Retries the manager until it responds, and notifies `failed` after each failure. A manager that is only slow is not an error
/// here; the command's own request waits for it.
async fn wait_for_manager(manager: &Client, failed: &Notify) -> Result<()> {
    let (deadline, mut outcome) = (base::env::timer() + DECISION_TIMEOUT, Ok(()));
    while base::env::timer() < deadline {
        match timeout_at(deadline, manager.check()).await {
            Ok(Err(error)) if connect::is_no_quorum(&error) => return Err(error),
            Ok(Err(error)) if error.kind == Kind::Unreachable => outcome = Err(error),
            // Any other error will recur in the command's own request, which reports it.
            Ok(_) => return Ok(()),
            Err(_) => break,
        }
        failed.notify_one();
        sleep(RETRY_PAUSE).await;
    }
    outcome
}

/// Returns a specific error if the client's socket belongs to a sandbox server. The usual hint, `roost up`, would not start such
/// a server.
fn sandbox_server_down(client: &Client) -> Option<Error> {
    let mut parts = client.socket()?.strip_prefix(path::SANDBOX_DIR).ok()?.iter().map(|part| part.to_string_lossy());
    let (sandbox, server) = (parts.next()?, parts.next()?);
    let error =
        Error::unreachable(format!("the manager cannot be reached: server {server} of sandbox {sandbox} does not answer"));
    Some(error.hint(format!("start it: roost sandbox start --name {sandbox} {server}")))
}

/// Expands a job to its instances on this server. Returns any other target unchanged.
fn local_instances(text: &str, containers: &[ContainerView]) -> Vec<String> {
    let is_container = |target: &Target| containers.iter().any(|view| view.name == target.name.as_str());
    let job = text.parse::<Target>().ok().filter(|target| target.slot.is_none() && !is_container(target));
    let is_meant = |view: &&ContainerView| {
        job.as_ref()
            .is_some_and(|job| view.job.as_ref() == Some(&job.name) && (job.server.is_none() || job.server == view.server))
    };
    let mut names: Vec<String> = containers.iter().filter(is_meant).map(|view| view.name.clone()).collect();
    names.dedup();
    if names.is_empty() { vec![text.to_owned()] } else { names }
}
