//! A Consul that people have already: it is told which services of the cluster's containers are well, and its own are known here.
//!
//! Both ways are a comparison of what is wanted with what is there, again and again, so that it does not matter who was away meanwhile.
//! Several endpoints may do the same: they want the same.

mod client;
mod convert;
mod credentials;

pub use credentials::Access;

use super::Endpoint;
use ::api::path::segment;
use base::{backoff::Backoff, supervise::Scope};
use client::ConsulClient;
use convert::{Offer, exported, imported, to_local_entries};
use discovery::{Command, Deregistration, Registration};
use serde::Deserialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};
use tokio::time::{sleep, timeout};

/// Its services are looked at this often; ours are told as soon as they change.
const POLL_INTERVAL: Duration = Duration::from_secs(3);
/// First and longest pause before an agent that does not answer is asked again.
const RETRY_DELAYS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));

/// Consul hears this often that our services are still there: three times before it would take them for lost.
const RENEW_INTERVAL: Duration = Duration::from_secs(10);

/// Where it is, and as whom we are known there.
#[derive(Clone, Debug)]
pub struct ExternalConsul {
    /// Host and port of one of its agents.
    pub agent: String,
    /// What tells our services from those of others: no other cluster has it.
    pub cluster_id: String,
    /// Its ACL token and TLS.
    pub access: Access,
}

/// Keeps both equal until the scope ends.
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

/// Makes both know the same once. `renew`: says also of what has not changed that it is still there.
async fn synchronise(endpoint: &Endpoint, outside: &ExternalConsul, renew: bool) -> Result<(), String> {
    // Before the manager was heard, nothing is known, and would be withdrawn there.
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

/// Registers what is offered here and withdraws what is no more.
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

/// An instance as it stands in an answer about health.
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

/// What is well there and not ours, by node and id.
async fn fetch_external_services(agent: &ConsulClient<'_>, mark: &str) -> Result<BTreeMap<(String, String), Offer>, String> {
    let names: BTreeMap<String, BTreeSet<String>> = agent.get("v1/catalog/services").await?;
    let mut found = BTreeMap::new();
    // Its servers register themselves, for each other.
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
