//! Publishes the services and checks of containers and jobs to service discovery whenever they change.

use api::{ClusterState, report::CheckState};
use base::supervise::Scope;
use cluster::Cluster;
use discovery::{Check, Entry, Node, Origin, Service, Status};
use plan::{Offering, RunningOffer};
use service::discovery::Discovery;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;

pub fn start(scope: &Scope, cluster: &Cluster, discovery: &Discovery) {
    let (cluster, discovery) = (cluster.clone(), discovery.clone());
    scope.component("services", async move { run(&cluster, &discovery).await });
}

async fn run(cluster: &Cluster, discovery: &Discovery) -> Result<(), String> {
    // Until the servers have reported, every service would appear withdrawn.
    cluster.wait_for_reports().await;
    let (mut listen, mut known) = (cluster.subscribe(), Vec::new());
    loop {
        let entries = entries(&listen.borrow_and_update().state);
        if entries != known {
            discovery.derive(entries.clone()).await.map_err(|error| error.message)?;
            known = entries;
        }
        listen.changed().await.map_err(|error| error.to_string())?;
    }
}

/// Returns the derived discovery entries: a node for each server, and the services and checks of the instances on it.
fn entries(state: &ClusterState) -> Vec<Entry> {
    let servers = state.servers.values().map(|server| {
        Entry::Node(Node {
            name: server.name.to_string(),
            id: node_id(server.name.as_str()),
            address: server.address.to_string(),
            origin: Origin::Cluster,
            ..Node::default()
        })
    });
    let offerings = plan::offerings(state);
    let mut running: Vec<_> = offerings.iter().filter_map(|own| Some((own, own.running.as_ref()?))).collect();
    running.sort_by_key(|(_, open)| (open.report.started, open.instance));
    let mut taken = BTreeSet::new();
    let offered = running.into_iter().flat_map(|(own, open)| {
        // During an upgrade, an instance and its replacement have one name and may run on one server.
        let is_first = taken.insert((own.server, &own.container));
        let label = if is_first { own.container.clone() } else { format!("{}.{}", own.container, open.instance) };
        services(own, open, &label)
    });
    servers.chain(offered).collect()
}

/// Derives a stable UUID for a server. Traefik tells instances apart by the ids of their node and their service.
fn node_id(server: &str) -> String {
    let hex: String = Sha256::digest(server.as_bytes()).iter().map(|byte| format!("{byte:02x}")).collect();
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..32]].join("-")
}

/// Returns the services and checks of one instance. Check ids contain the instance's id, so a replacement has new checks.
fn services(own: &Offering<'_>, open: &RunningOffer<'_>, label: &str) -> Vec<Entry> {
    let node = own.server.map(ToString::to_string).unwrap_or_default();
    let mut out = Vec::new();
    for (name, offer) in &own.offers.services {
        let service = format!("{label}:{name}");
        out.push(Entry::Service(Service {
            node: node.clone(),
            id: service.clone(),
            name: name.to_string(),
            address: open.address.to_string(),
            port: offer.port,
            tags: offer.tags.clone(),
            origin: Origin::Cluster,
            ..Service::default()
        }));
        let prefix = format!("service:{service}:{}", open.instance);
        let check = |id: String, name: &str, state, output: Option<&String>| {
            Entry::Check(Check {
                node: node.clone(),
                id,
                name: name.to_owned(),
                status: status(state),
                output: output.cloned().unwrap_or_default(),
                service: service.clone(),
                origin: Origin::Cluster,
                ..Check::default()
            })
        };
        out.push(check(prefix.clone(), "container", open.health, open.report.message.as_ref()));
        out.extend(own.offers.checks.keys().map(|name| {
            let found = open.report.checks.get(name);
            check(
                format!("{prefix}:{name}"),
                name.as_str(),
                plan::check_state(open.report, name),
                found.and_then(|found| found.output.as_ref()),
            )
        }));
    }
    out
}

const fn status(state: CheckState) -> Status {
    match state {
        CheckState::Passing => Status::Passing,
        CheckState::Warning => Status::Warning,
        CheckState::Critical => Status::Critical,
    }
}
