//! Learns from the other managers which silent servers still reach them. An agent without a leader keeps asking all managers.

use crate::infrastructure::agents::Agents;
use api::{ClusterState, Name, Span, Timestamp, cluster::server::ServerSpec, path};
use base::{supervise::Signal, sync::IgnorePoison as _};
use cluster::Cluster;
use futures_util::future::join_all;
use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Arc, Mutex},
    time::Duration,
};
use wire::client::Client;

/// The shortest time between two rounds of requests.
const INTERVAL: Duration = Duration::from_millis(250);
const REQUEST_TIMEOUT: Duration = Duration::from_millis(700);
/// How long after its last heartbeat a server must have been heard. One that has died was alive for at most half of this.
const MIN_LEAD: Span = Span::millis(500);
/// How long a contact counts, which covers two of the agent's longest pauses.
const VALIDITY: Span = Span::seconds(4);
/// How much each server of the cluster lengthens [`VALIDITY`], in milliseconds, because it lengthens those pauses too.
const VALIDITY_PER_SERVER_MILLIS: u64 = 6;

/// What the other managers have heard. Times are on this manager's monotonic clock. Cheap to clone.
#[derive(Clone, Default)]
pub struct Followers {
    /// The last contact of each server, by the fingerprint of its key.
    heard: Arc<Mutex<BTreeMap<String, Timestamp>>>,
    /// Starts a round of requests. No decision waits for it.
    pub wanted: Signal,
}

impl Followers {
    /// Asks the other managers whenever that is wanted, until shutdown.
    pub async fn run(self, cluster: Cluster, agents: Agents) -> Result<(), String> {
        let (mut wanted, mut clients) = (self.wanted.listen(), BTreeMap::new());
        loop {
            wanted.changed().await.map_err(|error| error.to_string())?;
            clients = current_clients(&cluster, &agents, clients);
            let asked: Vec<_> = clients.values().map(|client| self.ask(client)).collect();
            tokio::join!(join_all(asked), tokio::time::sleep(INTERVAL));
        }
    }

    async fn ask(&self, client: &Client) {
        // Counting from the request means that a slow answer cannot make a contact seem later than it was.
        let sent = base::env::steady_millis();
        let ages: BTreeMap<String, Span> = client.get(path::AGENT_HEARD).await.unwrap_or_default();
        let mut heard = self.heard.lock().ignore_poison();
        for (key, age) in ages {
            let known = heard.entry(key).or_default();
            known.0 = known.0.max(sent.saturating_sub(age.0));
        }
    }

    /// Whether a server keeps its instances, because another manager has heard it since its last heartbeat.
    pub fn vouch_for(&self, state: &ClusterState, server: &ServerSpec, last_beat: Timestamp) -> bool {
        let Some(heard) = self.heard.lock().ignore_poison().get(&server.key_fingerprint).copied() else { return false };
        let validity = Span::millis(VALIDITY.0 + VALIDITY_PER_SERVER_MILLIS * state.servers.len() as u64);
        let is_heard = heard >= last_beat.after(MIN_LEAD) && Timestamp(base::env::steady_millis()) <= heard.after(validity);
        // Without a report, its instances are only presumed ready, which must not last.
        is_heard && state.reports.contains_key(&server.name) && !has_replicated_volume(state, &server.name)
    }
}

/// Leases and rounds of replication need the leader, so such a server cannot keep its work.
fn has_replicated_volume(state: &ClusterState, server: &Name) -> bool {
    let mut replicated = state.volumes.values().filter(|volume| volume.replication.is_some());
    replicated.any(|volume| volume.holder.as_ref() == Some(server) || volume.copies.contains_key(server))
}

type Clients = BTreeMap<(Name, IpAddr), Client>;

/// Returns a client for each of the other managers, and keeps the connections of the known ones.
fn current_clients(cluster: &Cluster, agents: &Agents, mut known: Clients) -> Clients {
    let state = cluster.state();
    let members = state.membership.members.keys().filter_map(|name| state.servers.get(name));
    let clients = members.filter(|spec| spec.manager && spec.name != *cluster.server()).filter_map(|spec| {
        let key = (spec.name.clone(), spec.address);
        let client = known.remove(&key).or_else(|| agents.manager_client(spec).ok())?;
        Some((key, client.with_timeout(REQUEST_TIMEOUT)))
    });
    clients.collect()
}
