//! Synchronises services with an external Consul. The healthy services of the cluster's containers are exported to that Consul,
//! and its healthy services are imported into the cluster.
//!
//! Both directions repeatedly reconcile the desired services with the existing ones, so an outage on either side needs no special
//! handling. Several endpoints can do this at once, because they all compute the same result.

mod client;
mod convert;
mod credentials;

pub use credentials::Access;

use super::Endpoint;
use base::{backoff::Backoff, supervise::Scope};
use client::ConsulClient;
use convert::{Offer, exported, imported, to_local_entries};
use discovery::{Command, Deregistration, Registration};
use model::path::segment;
use serde::Deserialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// The interval at which the external Consul's services are polled. Local changes are exported immediately.
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// The initial and the maximum delay before retrying a failed synchronisation.
const RETRY_DELAYS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));

/// The interval at which the TTL checks of exported services are renewed. It is a third of their TTL.
const RENEW_INTERVAL: Duration = Duration::from_secs(10);

/// The connection settings of an external Consul, and this cluster's identity there.
#[derive(Clone, Debug)]
pub struct ExternalConsul {
    /// The host and port of an agent of the external Consul.
    pub agent: String,
    /// The unique id of this cluster, which distinguishes its exported services from all others.
    pub cluster_id: String,
    /// The ACL token and TLS settings for connecting to the agent.
    pub access: Access,
}

/// Starts the task that synchronises services until `scope` ends. Does nothing if no external Consul is configured.
pub fn start(endpoint: &Arc<Endpoint>, scope: &Scope) {
    let Some(outside) = endpoint.options.external.clone() else { return };
    let endpoint = Arc::clone(endpoint);
    scope.component("consul", async move {
        let (mut moved, mut backoff, mut said) =
            (endpoint.replica.subscribe(), Backoff::new(RETRY_DELAYS.0, RETRY_DELAYS.1), String::new());
        let mut due = base::env::timer();
        loop {
            moved.mark_unchanged();
            let renew = base::env::timer() >= due;
            match synchronise(&endpoint, &outside, renew).await {
                Ok(()) => {
                    if renew {
                        due = base::env::timer() + RENEW_INTERVAL;
                    }
                    (said, _) = (String::new(), backoff.reset());
                    let _ = timeout(POLL_INTERVAL, moved.changed()).await;
                }
                Err(why) => {
                    if why != said {
                        tracing::warn!(why, agent = outside.agent, "services are not exchanged with Consul");
                        said = why;
                    }
                    sleep(backoff.next_delay()).await;
                }
            }
        }
    });
}

/// Runs one synchronisation in both directions. With `renew`, it also renews the TTL checks of all exported services.
async fn synchronise(endpoint: &Endpoint, outside: &ExternalConsul, renew: bool) -> Result<(), String> {
    // Wait for the first state from the manager. An empty replica would deregister all exported services.
    let state = endpoint.replica.current();
    if state.index() == 0 {
        return Ok(());
    }
    let agent =
        ConsulClient { address: &outside.agent, token: outside.access.token()?, tls: outside.access.tls(&outside.agent)? };
    let offered = exported(&state, &outside.cluster_id);
    export_services(&agent, &offered, &outside.cluster_id).await?;
    for id in offered.keys().filter(|_| renew) {
        agent.put(&format!("v1/agent/check/pass/{}", segment(&format!("service:{id}"))), &()).await?;
    }
    let (theirs, known) = (fetch_external_services(&agent, &outside.cluster_id).await?, imported(&state));
    for (key, offer) in &theirs {
        if known.get(key) != Some(offer) {
            let (node, service) = to_local_entries(&key.0, offer);
            let registration = Registration { node: Some(node), service: Some(service), ..Registration::default() };
            submit(endpoint, Command::Register(registration)).await?;
        }
    }
    for (node, service) in known.keys().filter(|key| !theirs.contains_key(key)) {
        let withdrawal = Deregistration { node: node.clone(), service: Some(service.clone()), check: None };
        submit(endpoint, Command::Deregister(withdrawal)).await?;
    }
    Ok(())
}

async fn submit(endpoint: &Endpoint, command: Command) -> Result<(), String> {
    endpoint.writer.submit(command).await.map(drop).map_err(|error| error.message)
}

/// Registers new and changed services with the external Consul, and deregisters those that are no longer offered.
async fn export_services(agent: &ConsulClient<'_>, wanted: &BTreeMap<String, Offer>, mark: &str) -> Result<(), String> {
    let there: BTreeMap<String, Offer> = agent.get("v1/agent/services").await?;
    let ours: BTreeMap<String, Offer> = there.into_iter().filter(|(_, offer)| offer.is_exported_by(mark)).collect();
    for (id, offer) in wanted.iter().filter(|(id, offer)| ours.get(*id) != Some(offer)) {
        agent.put("v1/agent/service/register", &offer.registration(id)).await?;
    }
    for id in ours.keys().filter(|id| !wanted.contains_key(*id)) {
        agent.put(&format!("v1/agent/service/deregister/{}", segment(id)), &()).await?;
    }
    Ok(())
}

/// One instance in Consul's response to `/v1/health/service`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HealthEntry {
    node: HealthNode,
    service: Offer,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HealthNode {
    node: String,
    address: String,
}

/// Fetches the external Consul's healthy services that this cluster did not export, keyed by node and id.
async fn fetch_external_services(agent: &ConsulClient<'_>, mark: &str) -> Result<BTreeMap<(String, String), Offer>, String> {
    let names: BTreeMap<String, BTreeSet<String>> = agent.get("v1/catalog/services").await?;
    let mut found = BTreeMap::new();
    // Skip the `consul` service, under which Consul's own servers register themselves.
    for name in names.keys().filter(|name| *name != "consul") {
        let instances: Vec<HealthEntry> = agent.get(&format!("v1/health/service/{}?passing=true", segment(name))).await?;
        for HealthEntry { node, mut service } in instances.into_iter().filter(|one| !one.service.is_exported_by(mark)) {
            if service.address.is_empty() {
                service.address = node.address;
            }
            found.insert((convert::imported_node_name(&node.node), service.id.clone()), service);
        }
    }
    Ok(found)
}
