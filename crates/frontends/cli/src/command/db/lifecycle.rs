//! `roost db stop`, `start`, `replica`, `promote` and `switch`: the lifecycle of a database instance.

use super::{
    action_path, cancel,
    change::{self, Subject},
    db_ref,
};
use crate::{
    client::{change::print_planned_action, operation},
    managed_service::{self, join_cell},
    output::{message, request_chain},
    parser::flags::DryRunArgs,
    progress::{self, WaitOptions},
    resource,
    terminal::interrupt::Interrupt,
};
use api::{
    Error, Name, Result,
    network::request_chain::Part,
    path,
    resource::{Db, Kind},
    view::{ChangeSummary, ServerView},
};
use clap::{Args, Subcommand};
use std::time::Duration;
use wire::client::Client;

/// The maximum time to wait for an instance to stop. It exceeds the two minutes after which a database that does not stop is
/// killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(150);

#[derive(Subcommand)]
pub enum Command {
    /// Shut the primary down cleanly
    ///
    /// Example: roost db stop mysql1
    Stop(InstanceArgs),
    /// Start a primary that was stopped
    ///
    /// Example: roost db start mysql1
    Start(InstanceArgs),
    /// Set or remove an instance's read-only replica on another server
    ///
    /// A new replica starts with a fresh copy of the data.
    ///
    /// Example: roost db replica mysql1 s2
    Replica {
        #[command(flatten)]
        one: InstanceArgs,
        /// The server for the replica, or none to remove the replica
        server: Name,
    },
    /// Make the replica the primary, when the primary is stopped or its server is lost
    ///
    /// The instance's name then resolves to the new primary. Make sure that a lost server is really off: if it is only
    /// disconnected, it still accepts writes from its own containers.
    ///
    /// Example: roost db promote mysql1
    Promote {
        #[command(flatten)]
        one: InstanceArgs,
        /// Promote even if the stopped primary has transactions that the replica lacks. They are lost
        #[arg(long)]
        force: bool,
    },
    /// Exchange the primary and the synchronous replica of a running instance
    ///
    /// The instance needs --failover auto or strict. Writes pause for a few seconds, clients must reconnect, and no commit is lost.
    ///
    /// Example: roost db switch mysql1
    Switch(InstanceArgs),
}

#[derive(Args)]
pub struct InstanceArgs {
    /// Name of the database instance
    name: Name,
    #[command(flatten)]
    change: DryRunArgs,
}

/// Runs `roost db stop`, `start`, `replica`, `promote` or `switch`.
pub async fn run(client: &Client, command: Command) -> Result<u8> {
    match command {
        Command::Stop(one) => one.set(client, |spec| spec.stopped = true).await,
        Command::Start(one) => {
            let code = one.set(client, |spec| spec.stopped = false).await?;
            if !one.change.dry_run {
                change::confirm(client, &one.name, Subject::Settings).await?;
            }
            Ok(code)
        }
        Command::Replica { one, server } => {
            one.set_replica(client, Some(server).filter(|server| server.as_str() != "none")).await
        }
        Command::Promote { one, force } => one.promote(client, force).await,
        Command::Switch(one) => one.switch(client).await,
    }
}

/// Waits until an instance is ready, and prints its server, address and allowed clients.
pub async fn wait_until_ready(client: &Client, name: &Name) -> Result<()> {
    let (_, spec): (_, Db) = resource::get(client, Kind::Db, name).await?;
    check_servers_exist(name, &spec, &client.get::<Vec<ServerView>>(path::SERVERS).await?)?;
    managed_service::wait_until_ready(client, db_ref(name)).await?;
    let chain = request_chain::find(client, name.as_str()).await?.unwrap_or_default();
    let replica = spec.replica.as_ref().map(|server| format!(", replica on {server}")).unwrap_or_default();
    let at = join_cell(chain.links_of_kind(Part::Name).map(|link| &link.name));
    message::done(&format!("{name} running on {}{replica} · {at} · for clients in {}", spec.server, join_cell(spec.allowed())));
    Ok(())
}

/// Fails if the server of the primary or the replica has left the cluster, because waiting for it would be pointless.
fn check_servers_exist(name: &Name, spec: &Db, servers: &[ServerView]) -> Result<()> {
    let has_left = |server: &Name| servers.iter().all(|view| view.spec.name != *server);
    let (role, server, next) = match (has_left(&spec.server), &spec.replica) {
        (true, Some(replica)) if !has_left(replica) => {
            ("primary", &spec.server, format!("use its replica: roost db promote {name}"))
        }
        (true, _) => ("primary", &spec.server, format!("recreate it, and restore a backup. First: roost db delete {name}")),
        (false, Some(replica)) if has_left(replica) => {
            ("replica", replica, format!("continue without it: roost db replica {name} none"))
        }
        (false, _) => return Ok(()),
    };
    Err(Error::not_placed(format!("the {role} of {name} was on {server}, which has left the cluster")).hint(next))
}

impl InstanceArgs {
    /// Changes the instance's spec, and waits until the instance is ready or has stopped.
    async fn set(&self, client: &Client, change: impl Fn(&mut Db)) -> Result<u8> {
        let name = &self.name;
        let edit = |spec: &mut Db| {
            change(spec);
            Ok(())
        };
        let code = resource::edit(client, db_ref(name), edit, &self.change).await?;
        if self.change.dry_run {
            return Ok(code);
        }
        if !resource::get::<Db>(client, Kind::Db, name).await?.1.stopped {
            return wait_until_ready(client, name).await.map(|()| 0);
        }
        let watch = format!("{}/{name}?watch=true", path::CONTAINERS);
        progress::wait_until(
            client,
            WaitOptions { name: name.as_str(), path: &watch, timeout: STOP_TIMEOUT },
            progress::stopped_state,
        )
        .await
        .map(|_| 0)
    }

    /// Sets or removes the replica. With automatic fail-over, the manager then waits until a new one could take over.
    async fn set_replica(&self, client: &Client, server: Option<Name>) -> Result<u8> {
        let code = self.set(client, |spec| spec.replica.clone_from(&server)).await?;
        if server.is_some() && !self.change.dry_run && resource::get::<Db>(client, Kind::Db, &self.name).await?.1.lacks_standby()
        {
            change::confirm(client, &self.name, Subject::Settings).await?;
        }
        Ok(code)
    }

    async fn switch(&self, client: &Client) -> Result<u8> {
        let path = format!("{}?dry_run={}", action_path(&self.name, "switch"), self.change.dry_run);
        let ChangeSummary { summary, operation: id, .. } = client.post(&path, &()).await?;
        let Some(id) = id else { return print_planned_action(summary.first().map_or("", String::as_str)) };
        change::follow(client, &self.name, &id).await?;
        progress::wait_for_routes(client).await;
        wait_until_ready(client, &self.name).await.map(|()| 0)
    }

    async fn promote(&self, client: &Client, force: bool) -> Result<u8> {
        let (name, dry_run) = (&self.name, self.change.dry_run);
        let path = format!("{}?force={force}&dry_run={dry_run}", action_path(name, "promote"));
        let changed: ChangeSummary = client.post(&path, &()).await?;
        changed.actions().skip(1).for_each(|line| message::note(&format!("  {line}")));
        changed.warnings.iter().for_each(|warning| message::note(&warning.to_string()));
        let ChangeSummary { summary, operation: id, .. } = changed;
        let Some(id) = id else { return print_planned_action(summary.first().map_or("", String::as_str)) };
        let mut interrupt = Interrupt::listen()?;
        tokio::select! {
            ended = operation::outcome(client, &id) => ended?,
            () = interrupt.wait() => {
                cancel(client, &id).await?;
                return Err(Error::new(api::Kind::Interrupted, "the promotion was cancelled, and nothing was changed"));
            }
        };
        drop(interrupt);
        progress::wait_for_routes(client).await;
        wait_until_ready(client, name).await?;
        message::note(&format!("  {name} has no replica now; for a new one: roost db replica {name} <server>"));
        Ok(0)
    }
}
