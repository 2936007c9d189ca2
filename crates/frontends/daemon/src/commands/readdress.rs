//! `roost cluster readdress`: reconnects servers that have lost each other because their addresses have changed.
//!
//! The command changes no stored data. It restores the quorum with redirects, and tells the agents where this manager is. The
//! leader then records the addresses as it does when one server moves. The command can therefore be repeated at any point.

use crate::{Readdress, commands::up, config, member::files::Files, print_output, print_progress, processes::daemon};
use api::{
    Error, Kind, Name, Result,
    cluster::{
        managers::{
            host::{HostMember, Redirects},
            status::ClusterStatus,
        },
        server::Liveness,
    },
    collections::CollectMap as _,
    path,
    view::ServerView,
};
use futures_util::future::join_all;
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::Duration,
};
use tokio::time::sleep;
use wire::{
    client::Client,
    identity::{ClusterAuthority, Identity},
};

/// How long an agent may take to answer.
const AGENT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long this manager may take to answer. It holds a request during an election.
const MANAGER_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the cluster may take to record all addresses.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The delay between two checks or announcements. An agent must find a new leader before that declares its server lost.
const INTERVAL: Duration = Duration::from_millis(500);

type Addresses = BTreeMap<Name, IpAddr>;

/// A server whose agent answers.
struct Server {
    name: Name,
    /// The address at which it answers.
    address: IpAddr,
    agent: Client,
    member: Option<HostMember>,
}

/// Reconnects the servers, and waits until the cluster has their addresses. A dry run only checks and lists them.
pub fn run(request: &Readdress) -> Result<u8> {
    daemon::raise_open_file_limit();
    // A dry run exits with 1 for every error.
    up::block_on(readdress(request)).map_err(|error| if request.dry_run { Error { kind: Kind::Failed, ..error } } else { error })
}

async fn readdress(request: &Readdress) -> Result<u8> {
    let config = config::require()?;
    if !config.manager {
        return Err(Error::conflict(format!("{} is not a manager", config.name)).hint("run this on a manager"));
    }
    let own = &config.name;
    let manager = Client::unix(path::SOCKET).with_timeout(MANAGER_TIMEOUT);
    let status: ClusterStatus = manager.get(path::CLUSTER_STATUS).await?;
    let views: Vec<ServerView> = manager.get(path::SERVERS).await?;
    let recorded: Addresses = views.iter().map(|view| (view.spec.name.clone(), view.spec.address)).collect_map();
    let members: Addresses = status.members.iter().map(|member| (member.server.clone(), member.address)).collect_map();
    let servers = reach_all(&check(request, &recorded, &members)?, &members).await?;
    let incomplete = |why: String| Error::conflict(why).hint("give the new address of every manager and witness");
    let here = servers.iter().find(|server| server.name == *own);
    let here = here.ok_or_else(|| incomplete(format!("this server, {own}, does not answer at its recorded address")))?;
    let answering = servers.iter().filter(|server| server.member.is_some()).count();
    if status.leader.is_none() && answering * 2 <= members.len() {
        return Err(incomplete(format!("a quorum needs more than the {answering} of {} members that answer", members.len())));
    }
    let changes: String = servers.iter().filter_map(|server| server.describe_change(&recorded)).collect();
    print_output(&changes)?;
    if request.dry_run {
        return Ok(if changes.is_empty() { 0 } else { super::WOULD_CHANGE });
    }
    let redirects: Redirects = servers.iter().filter_map(Server::redirect).collect();
    set_redirects(&servers, &redirects).await?;
    let address = SocketAddr::new(here.address, path::MANAGER_PORT);
    tokio::select! {
        outcome = wait(&manager, &servers) => outcome?,
        _ = join_all(servers.iter().map(|server| server.keep_announcing(address))) => {}
    }
    set_redirects(&servers, &Redirects::new()).await?;
    print_progress("the cluster uses the new addresses");
    Ok(0)
}

/// Checks the requested addresses against the recorded ones, and returns them.
fn check(request: &Readdress, recorded: &Addresses, members: &Addresses) -> Result<Addresses> {
    let mut given = Addresses::new();
    for (name, address) in &request.addresses {
        let address = IpAddr::V4(*address);
        if !recorded.contains_key(name) {
            return Err(Error::not_found(format!("the cluster has no server {name}")).hint("roost server list"));
        }
        if address.is_loopback() || address.is_unspecified() {
            return Err(Error::usage(format!("other servers cannot reach {name} at {address}")));
        }
        if given.values().any(|other| *other == address) || given.insert(name.clone(), address).is_some() {
            return Err(Error::usage(format!("{name}={address} repeats a server or an address")));
        }
        // A redirect could not tell two members apart, and a leader's own agent cannot prove that the other server has moved.
        let previous = recorded.iter().find(|(other, old)| *other != name && **old == address);
        if let Some((other, _)) = previous.filter(|_| members.get(name).is_some_and(|old| *old != address)) {
            return Err(Error::conflict(format!("{name} cannot take {address}, which is still recorded for {other}"))
                .hint("give each manager and witness an address that no other server had"));
        }
    }
    Ok(given)
}

/// Returns this server's identity with a manager's certificate. An agent that has no assignment accepts changes from no other.
fn manager_identity() -> Result<Identity> {
    let own = Identity::load(&config::identity_path())?;
    let Ok(keys) = Files::default().authority_keys() else { return Ok(own) };
    let certificate = ClusterAuthority::in_memory(&own, keys.issuer)?.identity().current().certificate.clone();
    Ok(Identity { certificate, ..own })
}

/// Returns the given servers, which must all answer, and the other members that answer at their recorded addresses.
async fn reach_all(given: &Addresses, members: &Addresses) -> Result<Vec<Server>> {
    let identity = manager_identity()?;
    let all: BTreeMap<&Name, &IpAddr> = members.iter().chain(given).collect_map();
    let answers = join_all(all.iter().map(|(name, address)| Server::reach(name, **address, &identity))).await;
    let mut servers = Vec::new();
    for ((name, address), answer) in all.into_iter().zip(answers) {
        match answer {
            Ok(server) => servers.push(server),
            Err(error) if given.contains_key(name) => {
                let failure = Error::failed(format!("{name} does not answer at {address}, so nothing was changed"));
                return Err(failure.detail(error.message));
            }
            Err(_) => base::stdio::note(&format!("warning: {name} does not answer at {address}, and is left out")),
        }
    }
    Ok(servers)
}

async fn set_redirects(servers: &[Server], redirects: &Redirects) -> Result<()> {
    for server in servers.iter().filter(|server| server.member.is_some()) {
        let sent: Result<()> = server.agent.put(path::MEMBER_REDIRECTS, redirects).await;
        sent.map_err(|error| error.detail(format!("on server {}", server.name)).hint("repeat the command to continue"))?;
    }
    Ok(())
}

async fn wait(manager: &Client, servers: &[Server]) -> Result<()> {
    let started = base::env::instant();
    while let Err(obstacle) = require_finished(manager, servers).await {
        if started.elapsed() > TIMEOUT {
            let error = Error::failed(format!("the change has not finished after {} s", TIMEOUT.as_secs()));
            return Err(error.detail(obstacle.message).hint("repeat the command to continue"));
        }
        sleep(INTERVAL).await;
    }
    Ok(())
}

async fn require_finished(manager: &Client, servers: &[Server]) -> Result<()> {
    if manager.get::<ClusterStatus>(path::CLUSTER_STATUS).await?.leader.is_none() {
        let port = path::STORE_PORT;
        return Err(Error::failed(format!("no manager leads: the members need a default route, and port {port} between them")));
    }
    let views: Vec<ServerView> = manager.get(path::SERVERS).await?;
    for Server { name, address, agent, member } in servers {
        if !views.iter().any(|view| view.spec.name == *name && view.spec.address == *address && view.liveness == Liveness::Alive)
        {
            return Err(Error::failed(format!("{name} has not reported from {address}")));
        }
        let has_moved = |now: HostMember| now.address == *address && now.store.is_some_and(|store| store.has_quorum);
        if member.is_some() && !agent.get::<Option<HostMember>>(path::MEMBER).await?.is_none_or(has_moved) {
            return Err(Error::failed(format!("the store on {name} has not moved to {address}")));
        }
    }
    Ok(())
}

impl Server {
    /// Asks the agent for its member. Its certificate proves that the address belongs to this server.
    async fn reach(name: &Name, address: IpAddr, identity: &Identity) -> Result<Self> {
        let agent = Client::tls_to(SocketAddr::new(address, path::AGENT_PORT), identity, name)?.with_timeout(AGENT_TIMEOUT);
        let member = match agent.get::<Option<HostMember>>(path::MEMBER).await {
            // Version 0.1.0 has no members.
            Err(error) if error.kind == Kind::NotFound => None,
            answer => answer?,
        };
        Ok(Self { name: name.clone(), address, agent, member })
    }

    fn describe_change(&self, recorded: &Addresses) -> Option<String> {
        let mut known = self.member.iter().map(|member| &member.address).chain(recorded.get(&self.name));
        known.find(|old| **old != self.address).map(|old| format!("{}: {old} -> {}\n", self.name, self.address))
    }

    /// Returns the old and the new address of a member whose certificate still names the old one.
    fn redirect(&self) -> Option<(Ipv4Addr, Ipv4Addr)> {
        match (self.member.as_ref()?.address, self.address) {
            (IpAddr::V4(old), IpAddr::V4(new)) if old != new => Some((old, new)),
            _ => None,
        }
    }

    /// Has the agent ask `manager` for the leader, until this is dropped. An agent that has a leader may refuse.
    async fn keep_announcing(&self, manager: SocketAddr) {
        loop {
            let _: Result<()> = self.agent.post(path::MANAGER, &manager).await;
            sleep(INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_servers_repetitions_and_a_member_at_another_servers_address_are_refused() {
        let entry = |server: u8, host: u8| (format!("s{server}").parse::<Name>().unwrap(), Ipv4Addr::new(192, 0, 2, host));
        let first = |count: u8| -> Addresses { (1..=count).map(|n| entry(n, n)).map(|(name, ip)| (name, ip.into())).collect() };
        let refusal = |addresses| check(&Readdress { addresses, dry_run: false }, &first(4), &first(3)).err().map(|it| it.kind);
        assert_eq!(refusal(vec![entry(1, 11), entry(2, 2), entry(4, 1)]), None);
        assert_eq!(refusal(vec![entry(5, 15)]), Some(Kind::NotFound));
        assert_eq!(refusal(vec![entry(1, 11), entry(1, 12)]), Some(Kind::Usage));
        assert_eq!(refusal(vec![entry(1, 11), entry(2, 11)]), Some(Kind::Usage));
        assert_eq!(refusal(vec![entry(1, 2), entry(2, 1)]), Some(Kind::Conflict));
    }
}
