//! Publishes the services and checks of containers and jobs to service discovery whenever they change.

use api::{
    ClusterState, Name,
    cluster::server::ServerSpec,
    collections::Order as _,
    primitives::diff::changed_keys,
    project::{ProjectId, local_name},
    report::CheckState,
    resource::Kind,
};
use base::supervise::Scope;
use cluster::{Cluster, pacing};
use discovery::{Check, Entry, Node, Origin, Service, Status};
use futures_util::future::join_all;
use plan::{Offering, RunningOffer};
use service::discovery::Discovery;
use sha2::{Digest as _, Sha256};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

pub fn start(scope: &Scope, cluster: &Cluster, discovery: &Discovery) {
    let (cluster, discovery) = (cluster.clone(), discovery.clone());
    scope.component("services", async move { run(&cluster, &discovery).await });
}

async fn run(cluster: &Cluster, discovery: &Discovery) -> Result<(), String> {
    // Until the servers have reported, every service would appear withdrawn.
    cluster.wait_for_reports().await;
    let mut listen = cluster.subscribe();
    let mut published = Published { projects: discovery.projects().into_iter().collect(), ..Published::default() };
    loop {
        let state = listen.borrow_and_update().state.clone();
        let (updates, cost) = pacing::compute(&state, || published.advance(state.clone()));
        let calls: Vec<_> = updates.into_iter().map(|(project, update)| send(cluster, discovery, project, update)).collect();
        join_all(calls).await.into_iter().collect::<Result<(), String>>()?;
        cost.pause().await;
        listen.changed().await.map_err(|error| error.to_string())?;
    }
}

async fn send(cluster: &Cluster, discovery: &Discovery, project: ProjectId, update: Update) -> Result<(), String> {
    let sent: api::Result<()> = async { discovery.of(project)?.update_derived(update.gone, update.entries).await }.await;
    match sent {
        Err(error) if admit::project::check_open(&cluster.state(), project).is_ok() => Err(error.message),
        _ => Ok(()),
    }
}

/// Services and checks, by project and key.
type Offered = BTreeMap<(ProjectId, String), Entry>;

/// The entries that service discovery has been given, and the state that they were derived from.
#[derive(Default)]
struct Published {
    state: ClusterState,
    servers: BTreeMap<Name, Offered>,
    /// The projects that have a node for each server. A project joins them with its first endpoint or offered service.
    projects: BTreeSet<ProjectId>,
}

/// The keys to delete, and the new or changed entries.
#[derive(Default)]
struct Update {
    gone: Vec<String>,
    entries: Vec<Entry>,
}

type Updates = BTreeMap<ProjectId, Update>;

impl Published {
    /// Derives the entries of the servers on which something has changed, and returns the differences.
    fn advance(&mut self, state: ClusterState) -> Updates {
        let (mut updates, index) = (Updates::new(), state.index());
        for name in changed_servers(&self.state, &state) {
            let mut known = self.servers.remove(&name).unwrap_or_default();
            let fresh = entries(&plan::offerings_on(&state, &index, &name));
            for (key, entry) in &fresh {
                if known.remove(key).as_ref() != Some(entry) {
                    updates.entry(key.0).or_default().entries.push(entry.clone());
                }
            }
            known.into_keys().for_each(|(project, key)| updates.entry(project).or_default().gone.push(key));
            self.servers.extend((!fresh.is_empty()).then_some((name, fresh)));
        }
        self.update_nodes(&state, &mut updates);
        self.add_projects(&state, &mut updates);
        self.state = state;
        updates
    }

    fn update_nodes(&self, state: &ClusterState, updates: &mut Updates) {
        for name in changed_keys(&self.state.servers, &state.servers) {
            let [old, new] = [&self.state, state].map(|state| state.servers.get(name).map(Arc::as_ref).map(node));
            for project in self.projects.iter().filter(|_| old != new) {
                let update = updates.entry(*project).or_default();
                match &new {
                    Some(entry) => update.entries.push(entry.clone()),
                    None => update.gone.extend(old.as_ref().and_then(Entry::key)),
                }
            }
        }
    }

    /// Gives all nodes to the projects that start to use service discovery.
    fn add_projects(&mut self, state: &ClusterState, updates: &mut Updates) {
        if !self.state.projects.is_same(&state.projects) {
            self.projects.retain(|project| state.projects.name_of(*project).is_some());
        }
        let mut users: Vec<ProjectId> = updates.keys().copied().collect();
        if !self.state.records.is_same(&state.records) {
            users.extend(state.records.of_kind(Kind::Endpoint).map(|record| record.name.project()));
        }
        for project in users {
            if self.projects.insert(project) {
                updates.entry(project).or_default().entries.extend(state.servers.values().map(Arc::as_ref).map(node));
            }
        }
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

fn node(server: &ServerSpec) -> Entry {
    Entry::Node(Node {
        name: server.name.to_string(),
        id: node_id(server.name.as_str()),
        address: server.address.to_string(),
        origin: Origin::Cluster,
        ..Node::default()
    })
}

/// Returns the services and checks of the instances on one server, with the names that their projects know.
fn entries(offerings: &[Offering<'_>]) -> Offered {
    let mut running: Vec<_> = offerings.iter().filter_map(|own| Some((own, own.running.as_ref()?))).collect();
    running.order_by_key(|(_, open)| (open.report.and_then(|report| report.started), open.instance));
    let mut taken = BTreeSet::new();
    let offered = running.into_iter().flat_map(|(own, open)| {
        // During an upgrade, an instance and its replacement have one name and may run on one server.
        let is_first = taken.insert(&own.container);
        let label = if is_first { own.container.clone() } else { format!("{}.{}", own.container, open.instance) };
        let project = ProjectId::of(&label);
        services(own, open, local_name(&label)).into_iter().filter_map(move |entry| Some(((project, entry.key()?), entry)))
    });
    offered.collect()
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
        let name = name.local();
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
        out.push(check(prefix.clone(), "container", open.health, open.report.and_then(|report| report.message.as_ref())));
        out.extend(own.offers.checks.keys().map(|name| {
            let (state, output) = open.check(name);
            check(format!("{prefix}:{name}"), name.as_str(), state, output)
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

    fn from_scratch(state: &ClusterState) -> Vec<Entry> {
        let on = |name| Vec::from_iter(plan::offerings(state).into_iter().filter(|own| own.server == Some(name)));
        state.servers.iter().flat_map(|(name, server)| entries(&on(name)).into_values().chain([node(server)])).collect()
    }

    #[tokio::test]
    async fn updates_carry_only_differences_and_add_up_to_all_entries() {
        let mut state = cluster::sample::cluster().await.state();
        let (mut published, mut catalog) = (Published::default(), discovery::State::default());
        published.projects.insert(ProjectId::DEFAULT);
        let mut publish = |state: &ClusterState| {
            let Update { gone, entries } = published.advance(state.clone()).remove(&ProjectId::DEFAULT).unwrap_or_default();
            let counts = (gone.len(), entries.len());
            catalog.apply(catalog.index() + 1, &catalog.replace_derived(gone, entries, 0));
            assert_eq!(catalog.derive(from_scratch(state), 0), []);
            counts
        };
        assert_eq!(publish(&state), (0, 2));
        let offers = api::json::from_str(r#"{"services": {"shop": {"port": 80}}}"#).unwrap();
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
