//! Publishes the services and checks of containers and jobs to service discovery whenever they change.

use api::{ClusterState, Name, cluster::server::ServerSpec, primitives::diff::changed_keys, report::CheckState};
use base::supervise::Scope;
use cluster::{Cluster, pacing};
use discovery::{Check, Entry, Node, Origin, Service, Status};
use plan::{Offering, RunningOffer};
use service::discovery::Discovery;
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};

pub fn start(scope: &Scope, cluster: &Cluster, discovery: &Discovery) {
    let (cluster, discovery) = (cluster.clone(), discovery.clone());
    scope.component("services", async move { run(&cluster, &discovery).await });
}

async fn run(cluster: &Cluster, discovery: &Discovery) -> Result<(), String> {
    // Until the servers have reported, every service would appear withdrawn.
    cluster.wait_for_reports().await;
    let (mut listen, mut published) = (cluster.subscribe(), Published::default());
    let state = listen.borrow_and_update().state.clone();
    discovery.derive(published.advance(state).entries).await.map_err(|error| error.message)?;
    loop {
        listen.changed().await.map_err(|error| error.to_string())?;
        let state = listen.borrow_and_update().state.clone();
        let (Update { gone, entries }, cost) = pacing::compute(&state, || published.advance(state.clone()));
        if !gone.is_empty() || !entries.is_empty() {
            discovery.update_derived(gone, entries).await.map_err(|error| error.message)?;
        }
        cost.pause().await;
    }
}

/// The entries that service discovery has been given, by server and key, and the state that they were derived from.
#[derive(Default)]
struct Published {
    state: ClusterState,
    servers: BTreeMap<Name, BTreeMap<String, Entry>>,
}

/// The keys to delete, and the new or changed entries.
#[derive(Default)]
struct Update {
    gone: Vec<String>,
    entries: Vec<Entry>,
}

impl Published {
    /// Derives the entries of the servers on which something has changed, and returns the differences.
    fn advance(&mut self, state: ClusterState) -> Update {
        let (mut update, index) = (Update::default(), state.index());
        for name in changed_servers(&self.state, &state) {
            let mut known = self.servers.remove(&name).unwrap_or_default();
            if let Some(server) = state.servers.get(&name) {
                let fresh = entries(server, &plan::offerings_on(&state, &index, &name));
                let changed = fresh.iter().filter(|(key, entry)| known.remove(*key).as_ref() != Some(*entry));
                update.entries.extend(changed.map(|(_, entry)| entry.clone()));
                self.servers.insert(name, fresh);
            }
            update.gone.extend(known.into_keys());
        }
        self.state = state;
        update
    }
}

/// Returns the servers whose spec, liveness, placements or reported instances differ.
fn changed_servers(old: &ClusterState, new: &ClusterState) -> BTreeSet<Name> {
    let (before, after) = (old.index(), new.index());
    let reported = changed_keys(&old.reports, &new.reports).filter(|name| {
        let both = old.reports.get(*name).zip(new.reports.get(*name));
        both.is_none_or(|(before, after)| changed_keys(&before.instances, &after.instances).next().is_some())
    });
    let own = changed_keys(&old.servers, &new.servers).chain(changed_keys(&old.liveness, &new.liveness));
    before.changed_servers(&after).chain(own).chain(reported).cloned().collect()
}

/// Returns a server's entries by key: its node, and the services and checks of the instances on it.
fn entries(server: &ServerSpec, offerings: &[Offering<'_>]) -> BTreeMap<String, Entry> {
    let node = Entry::Node(Node {
        name: server.name.to_string(),
        id: node_id(server.name.as_str()),
        address: server.address.to_string(),
        origin: Origin::Cluster,
        ..Node::default()
    });
    let mut running: Vec<_> = offerings.iter().filter_map(|own| Some((own, own.running.as_ref()?))).collect();
    running.sort_by_key(|(_, open)| (open.report.started, open.instance));
    let mut taken = BTreeSet::new();
    let offered = running.into_iter().flat_map(|(own, open)| {
        // During an upgrade, an instance and its replacement have one name and may run on one server.
        let is_first = taken.insert(&own.container);
        let label = if is_first { own.container.clone() } else { format!("{}.{}", own.container, open.instance) };
        services(own, open, &label)
    });
    offered.chain([node]).filter_map(|entry| Some((entry.key()?, entry))).collect()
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

#[cfg(test)]
mod tests {
    use super::*;
    use api::{InstanceId, cluster::server::Liveness, report::Health};
    use std::sync::Arc;

    fn from_scratch(state: &ClusterState) -> Vec<Entry> {
        let on = |name| Vec::from_iter(plan::offerings(state).into_iter().filter(|own| own.server == Some(name)));
        state.servers.iter().flat_map(|(name, server)| entries(server, &on(name)).into_values()).collect()
    }

    #[tokio::test]
    async fn updates_carry_only_differences_and_add_up_to_all_entries() {
        let mut state = cluster::sample::cluster().await.state();
        let (mut published, mut catalog) = (Published::default(), discovery::State::default());
        let mut publish = |state: &ClusterState| {
            let Update { gone, entries } = published.advance(state.clone());
            let counts = (gone.len(), entries.len());
            catalog.apply(catalog.index() + 1, &catalog.replace_derived(gone, entries, 0));
            assert_eq!(catalog.derive(from_scratch(state), 0), []);
            counts
        };
        assert_eq!(publish(&state), (0, 2));
        let offers = serde_json::from_str(r#"{"services": {"shop": {"port": 80}}}"#).unwrap();
        Arc::make_mut(state.jobs.get_mut("web").unwrap()).offers = offers;
        assert_eq!(publish(&state), (0, 2));
        state.containers.remove("c1");
        assert_eq!(publish(&state), (0, 0));
        Arc::make_mut(state.reports.get_mut("s1").unwrap()).instances.get_mut(&InstanceId(0xab)).unwrap().health =
            Health::Unhealthy;
        assert_eq!(publish(&state), (0, 1));
        for (liveness, counts) in [(Liveness::Lost, (2, 0)), (Liveness::Alive, (0, 2))] {
            state.liveness.insert("s1".parse().unwrap(), liveness);
            assert_eq!(publish(&state), counts);
        }
        state.jobs.remove("web");
        assert_eq!(publish(&state), (2, 0));
        state.servers.remove("s2");
        assert_eq!(publish(&state), (1, 0));
    }
}
