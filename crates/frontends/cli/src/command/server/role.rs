//! `roost server promote` and `roost server demote`: change which servers are managers or witnesses.

use super::server_path;
use crate::{
    client::{
        change::{Route, send_dry_run},
        connect::is_no_quorum,
        operation::Outage,
    },
    command::cluster::describe_tolerance,
    output::message,
    parser::flags::ChangeArgs,
    progress::{self, ProgressLine},
    resource::batch::Batch,
};
use api::{
    Error, Kind, Name, Result,
    cluster::managers::{
        MemberRole,
        status::{ClusterStatus, MemberState},
    },
    path,
    view::ChangeSummary,
};
use clap::Args;
use std::{cell::RefCell, time::Duration};
use wire::client::Client;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The timeout of one request for the status. A manager that has lost power never closes its connection.
const POLL_TIMEOUT: Duration = Duration::from_secs(10);
const STATUS_HINT: &str = "see: roost cluster status";

/// Make servers managers, so that the cluster survives the loss of one
///
/// Three managers survive one failure, and five survive two. Two managers survive none, unless a third server is a witness. Roost
/// installs and runs etcd on these servers.
///
/// Example: roost server promote s2 s3
#[derive(Args)]
pub struct PromoteArgs {
    /// Names of the servers
    #[arg(required = true)]
    pub servers: Vec<Name>,
    /// Make them witnesses, which vote and hold a copy of the store, but run no control plane
    #[arg(long)]
    pub witness: bool,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Make managers or witnesses ordinary servers again
///
/// Their containers keep running.
///
/// Example: roost server demote s2 s3
#[derive(Args)]
pub struct DemoteArgs {
    /// Names of the servers
    #[arg(required = true)]
    pub servers: Vec<Name>,
    #[command(flatten)]
    pub change: ChangeArgs,
}

/// Gives servers a role, or demotes them if it is `None`. Sends all requests before it waits for any server.
pub async fn change(client: &Client, servers: &[Name], role: Option<MemberRole>, how: &ChangeArgs) -> Result<u8> {
    let mut all = Batch::default();
    if how.dry_run {
        for server in servers {
            all.record_code(send_dry_run(client, Route::post(&request_path(server, role)), &()).await)?;
        }
        return Ok(all.exit_code());
    }
    // The change may leave the cluster without a leader for a moment. A lasting loss of the quorum ends in an error.
    client.ignore_stale_answers();
    let what = if role.is_some() { "the promotion" } else { "the demotion" };
    let client = client.clone().with_timeout(how.timeout.duration());
    let change = RoleChange { client, role, line: ProgressLine::new("managers"), step: RefCell::default() };
    let outcome = tokio::select! {
        outcome = change.run(servers, how.detach, &mut all) => outcome,
        () = tokio::time::sleep(how.timeout.duration()) => {
            let error = Error::not_placed(format!("{what} has not finished after {}; repeat the command to continue", how.timeout));
            Err(error.detail(format!("so far: {}", change.step.take())).hint(STATUS_HINT))
        }
        _ = tokio::signal::ctrl_c() => {
            Err(Error::new(Kind::Interrupted, format!("no longer waiting for {what}; accepted changes go on")).hint(STATUS_HINT))
        }
        never = progress::print_status_once(what, &change.step) => match never {},
    };
    change.line.finish();
    outcome.map(|()| all.exit_code())
}

fn request_path(server: &Name, role: Option<MemberRole>) -> String {
    match role {
        Some(role) => format!("{}/promote?witness={}", server_path(server), role == MemberRole::Witness),
        None => format!("{}/demote", server_path(server)),
    }
}

struct RoleChange {
    client: Client,
    role: Option<MemberRole>,
    line: ProgressLine,
    /// The text that the progress line shows.
    step: RefCell<String>,
}

impl RoleChange {
    async fn run(&self, servers: &[Name], detach: bool, all: &mut Batch) -> Result<()> {
        let mut accepted = Vec::new();
        for server in servers {
            self.show(format!("preparing {server}"), 0, servers.len());
            match self.send(server, accepted.is_empty()).await {
                Ok(changed) => {
                    // The final status says what the cluster survives. A warning about that may be untrue after the next request.
                    let is_final = detach && servers.last() == Some(server);
                    let warnings = changed.warnings.iter().filter(|one| is_final || one.reason != Some(api::Reason::MemberCount));
                    warnings.for_each(|warning| self.line.note(&warning.to_string()));
                    accepted.push(server.clone());
                }
                Err(error) if is_no_quorum(&error) => return Err(error),
                Err(error) => self.line.suspend(|| all.record_code(Err(error)))?,
            }
        }
        if detach || accepted.is_empty() {
            return Ok(());
        }
        let status = self.wait(&accepted).await?;
        let seconds = self.line.finish().as_secs_f32();
        let role = self.role.map_or_else(|| "an ordinary server".to_owned(), |role| format!("a {role}"));
        accepted.iter().for_each(|server| message::done(&format!("{server} is {role}   {seconds:.1} s")));
        describe_tolerance(&status).iter().for_each(|line| message::note(&format!("  {line}")));
        Ok(())
    }

    /// Sends one request, which is idempotent, and repeats it while the manager restarts. After the first request, a missing quorum
    /// is waited for too, because that request may have caused an election.
    async fn send(&self, server: &Name, is_first: bool) -> Result<ChangeSummary> {
        let mut outage = Outage::default();
        loop {
            match self.client.post::<(), ChangeSummary>(&request_path(server, self.role), &()).await {
                Err(error) if is_first && is_no_quorum(&error) => return Err(error),
                Err(error) => outage.pause_or_fail(error).await?,
                Ok(changed) => return Ok(changed),
            }
        }
    }

    async fn wait(&self, servers: &[Name]) -> Result<ClusterStatus> {
        let client = self.client.clone().with_timeout(POLL_TIMEOUT);
        loop {
            match client.get::<ClusterStatus>(path::CLUSTER_STATUS).await {
                Err(error) if error.kind == Kind::Unreachable => self.show("no manager answers yet".to_owned(), 0, servers.len()),
                Err(error) => return Err(error),
                Ok(status) if status.leader.is_none() => self.show("the cluster has no leader".to_owned(), 0, servers.len()),
                Ok(status) => {
                    let left: Vec<&Name> = servers.iter().filter(|server| !status.has_reached(server, self.role)).collect();
                    let Some(next) = left.first() else { return Ok(status) };
                    if self.role.is_some() {
                        left.iter().try_for_each(|server| check_not_withdrawn(&status, server))?;
                    }
                    let step = status.pending.unwrap_or_else(|| format!("{next} is not ready"));
                    self.show(step, servers.len() - left.len(), servers.len());
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn show(&self, step: String, done: usize, total: usize) {
        self.line.set(done as u64, total as u64, &step);
        self.step.replace(step);
    }
}

/// Fails if the status has a failure and no longer has the server as a member. The failure alone may be about another server.
fn check_not_withdrawn(status: &ClusterStatus, server: &Name) -> Result<()> {
    let is_member = status.members.iter().any(|member| member.server == *server && member.state != MemberState::Leaving);
    match &status.failure {
        Some(why) if !is_member => Err(Error::failed(format!("{server} was not promoted: {why}")).hint(STATUS_HINT)),
        _ => Ok(()),
    }
}
