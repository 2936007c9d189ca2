//! Polls the other servers about their backends during a manager outage, and records the replies in the agent's state.
//!
//! Each server's agent reports which of its instances are ready. If an agent does not reply, a probe through the container
//! network distinguishes a dead agent from a dead machine. A refused connection to the agent's port would prove nothing: a NAT
//! router or a firewall refuses connections on behalf of a dead machine, and so does a machine that has rebooted without starting
//! Roost.

use super::own_status;
use crate::{
    engine::context::AgentContext,
    manager::outage::withheld_backends::{self, PeerRecord, Status},
    network::dataplane,
};
use futures_util::{
    FutureExt as _, StreamExt as _,
    future::{join, join_all},
    stream::FuturesUnordered,
};
use http::Method;
use model::{
    assignment::{Assignment, Peer},
    collections::Order as _,
    network::{dataplane::tunnel_address, network_type::NetworkType},
    path::AGENT_PORT,
    primitives::name::Name,
};
use serde::{Deserialize, Serialize};
use std::{
    collections::BTreeMap,
    io::ErrorKind,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    pin::pin,
    time::Duration,
};
use tokio::{
    sync::Semaphore,
    time::{sleep_until, timeout, timeout_at},
};
use wire::{client::Client, identity::LiveIdentity};

/// The API path at which an agent reports which of its instances are ready.
pub const STATUS_PATH: &str = "/v1/status";
/// Time between two status requests to one server.
const STATUS_PERIOD: Duration = Duration::from_secs(1);
/// Longest wait for a status, including the TLS handshake with a distant server.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);
/// Time between two probes of one server, and the longest wait for an answer.
const PROBE_PERIOD: Duration = Duration::from_millis(750);
/// How many servers without backends are polled as well. Their replies show that this server's own network works.
const WITNESSES: usize = 3;
/// The port that is probed on another server's container gateway. Roost's firewall rules leave it open to other servers.
const DNS_PORT: u16 = 53;
/// The instance port used for probes (RFC 863). It is normally closed, so the kernel replies and the program is not affected.
const DISCARD_PORT: u16 = 9;
/// Up to this many servers are polled without regard to [`TURNS`].
const UNLIMITED_SERVERS_MAX: usize = 16;
/// How long a server is polled while others wait. It is enough for a verdict, which then holds until the server's next turn.
const TURN: Duration = Duration::from_secs(4);

/// Limits the servers that this process polls at once, so that it keeps the time and the file descriptors to reach the manager.
static TURNS: Semaphore = Semaphore::const_new(128);

/// The body of a status request.
#[derive(Serialize, Deserialize)]
pub struct StatusRequest {
    /// The caller's own status, sent if the caller accepts no inbound connections and so cannot be polled.
    #[serde(default)]
    pub own: Option<Status>,
}

/// Polls the other servers until the future is dropped.
pub async fn run(ctx: &AgentContext, assignment: &Assignment, identity: &LiveIdentity) {
    let (servers, mut polls) = (servers_to_poll(assignment), Vec::new());
    let turns = (servers.len() > UNLIMITED_SERVERS_MAX).then_some(&TURNS);
    for (peer, backends) in &servers {
        let poll = move || {
            let address = agent_address(assignment, peer);
            let client = address.and_then(|ip| Client::tls_to((ip, AGENT_PORT).into(), identity, &peer.name).ok());
            let targets = probe_targets(assignment, peer, backends);
            join(poll_status(ctx, assignment, &peer.name, client), probe_network(ctx, &peer.name, targets)).map(drop).boxed()
        };
        polls.push(take_turns(turns, poll));
    }
    join_all(polls).await;
    std::future::pending().await
}

/// Runs `poll` whenever it has a turn. It gives the turn up, and so closes its connections, only while all turns are taken.
async fn take_turns<F: Future<Output = ()>>(turns: Option<&Semaphore>, poll: impl Fn() -> F) {
    let Some(turns) = turns else { return poll().await };
    while let Ok(_turn) = turns.acquire().await {
        let mut polling = pin!(poll());
        while timeout(TURN, &mut polling).await.is_err() && turns.available_permits() > 0 {}
    }
}

/// Returns the servers to poll, each with the addresses of its backends. If this server accepts no inbound connections, it polls
/// all servers, because they can only learn its status from its requests.
fn servers_to_poll(assignment: &Assignment) -> Vec<(&Peer, Vec<Ipv4Addr>)> {
    let mut backends: BTreeMap<&Name, Vec<Ipv4Addr>> = BTreeMap::new();
    for ((address, _), located) in withheld_backends::locate(assignment) {
        backends.entry(located.server).or_default().push(address);
    }
    // Witnesses matter only for the verdict on another server's backends.
    if backends.keys().all(|server| **server == assignment.server) && !is_outbound_only(assignment, &assignment.server) {
        return Vec::new();
    }
    let all = assignment.network.peers.iter().map(|peer| (peer, backends.remove(&peer.name).unwrap_or_default()));
    let (needed, mut others): (Vec<_>, Vec<_>) =
        all.partition(|(_, backends)| !backends.is_empty() || is_outbound_only(assignment, &assignment.server));
    // Each server takes the witnesses that follow it, so that no server is polled by all.
    others.order_by_key(|(peer, _)| peer.number.wrapping_sub(assignment.network.number));
    needed.into_iter().chain(others.into_iter().take(WITNESSES)).collect()
}

fn is_outbound_only(assignment: &Assignment, server: &Name) -> bool {
    assignment.network.mesh.outbound_only.contains(server)
}

/// Returns the address at which a server's agent accepts connections. A server behind NAT or a firewall is only reachable if the
/// default network uses WireGuard.
fn agent_address(assignment: &Assignment, peer: &Peer) -> Option<IpAddr> {
    if !is_outbound_only(assignment, &peer.name) {
        return Some(peer.underlay);
    }
    (assignment.network.kind == NetworkType::Wireguard).then(|| tunnel_address(peer.number).into())
}

/// Returns the addresses to probe on a server: one backend in the default network, one in an additional network, and the server's
/// container gateway. The server's own firewall may block the gateway.
fn probe_targets(assignment: &Assignment, peer: &Peer, backends: &[Ipv4Addr]) -> Vec<SocketAddr> {
    let is_routed_here = |address: &&Ipv4Addr| {
        assignment.networks.values().any(|segment| segment.lan().is_none() && segment.range.contains(*address))
    };
    let instances = [backends.iter().find(|address| peer.subnet.contains(*address)), backends.iter().find(is_routed_here)];
    let instances = instances.into_iter().flatten().map(|address| SocketAddr::from((*address, DISCARD_PORT)));
    instances.chain([SocketAddr::from((dataplane::gateway(peer.subnet), DNS_PORT))]).collect()
}

async fn poll_status(ctx: &AgentContext, assignment: &Assignment, server: &Name, client: Option<Client>) {
    let Some(client) = client.map(|client| client.with_timeout(STATUS_TIMEOUT)) else { return };
    loop {
        let next = base::env::timer() + STATUS_PERIOD;
        let own = if is_outbound_only(assignment, &assignment.server) { own_status(&ctx.lock()) } else { None };
        if let Ok(status) = client.send::<_, Status>(Method::POST, STATUS_PATH, &StatusRequest { own }).await {
            ctx.lock().peers.entry(server.clone()).or_default().record_status(status, base::env::timer());
        }
        sleep_until(next).await;
    }
}

/// Probes a server through the container network whenever its agent has not reported a status recently.
async fn probe_network(ctx: &AgentContext, server: &Name, targets: Vec<SocketAddr>) {
    loop {
        let now = base::env::timer();
        let expiry = ctx.lock().peers.get(server).and_then(PeerRecord::status_expiry).filter(|expiry| now < *expiry);
        let next = expiry.unwrap_or(now + PROBE_PERIOD);
        // Wait until this server has its routes to the container network, or a probe would take the default route.
        let has_routes = ctx.lock().applied.is_some();
        if expiry.is_none() && has_routes {
            let answered = timeout_at(next, any_answers(&targets)).await.unwrap_or(false);
            ctx.lock().peers.entry(server.clone()).or_default().record_probe(answered, base::env::timer());
        }
        sleep_until(next).await;
    }
}

/// Whether a kernel at one of the addresses accepts or refuses a TCP connection.
async fn any_answers(targets: &[SocketAddr]) -> bool {
    let mut attempts = FuturesUnordered::new();
    for target in targets {
        attempts.push(wire::transport::connect(*target));
    }
    while let Some(attempt) = attempts.next().await {
        if attempt.err().is_none_or(|error| error.kind() == ErrorKind::ConnectionRefused) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{self, name};
    use std::sync::Arc;

    #[test]
    fn servers_with_backends_and_a_few_witnesses_are_asked_unless_this_one_must_announce_itself() {
        let mut assignment = testing::assignment(1);
        assignment.network.peers = (2..10).map(testing::peer).collect();
        assert!(servers_to_poll(&assignment).is_empty());
        Arc::make_mut(&mut assignment.names).names.insert("web".to_owned(), vec![Ipv4Addr::new(10, 70, 8, 2)]);
        assert_eq!(servers_to_poll(&assignment).iter().map(|(peer, _)| peer.number).collect::<Vec<_>>(), [8, 2, 3, 4]);
        assignment.network.mesh.outbound_only.insert(name("s1"));
        assert_eq!(servers_to_poll(&assignment).len(), 8);
    }

    #[tokio::test(start_paused = true)]
    async fn servers_take_turns_only_if_there_are_too_many() {
        for servers in [1, 6] {
            let (turns, polled) = (&Semaphore::new(2), &std::cell::RefCell::new(Vec::new()));
            let poll = |server: u32| {
                take_turns(Some(turns), move || {
                    polled.borrow_mut().push(server);
                    std::future::pending()
                })
            };
            assert!(timeout(TURN * 5 / 2, join_all((0..servers).map(poll))).await.is_err());
            polled.borrow_mut().sort_unstable();
            assert_eq!(polled.take(), Vec::from_iter(0..servers));
        }
    }

    #[test]
    fn a_server_behind_nat_is_never_asked_at_its_routers_address() {
        let (mut assignment, peer) = (testing::assignment(1), testing::peer(2));
        assert_eq!(agent_address(&assignment, &peer), Some(peer.underlay));
        assignment.network.mesh.outbound_only.insert(name("s2"));
        assert_eq!(agent_address(&assignment, &peer), None);
        assignment.network.kind = NetworkType::Wireguard;
        assert_eq!(agent_address(&assignment, &peer), Some(tunnel_address(2).into()));
    }
}
