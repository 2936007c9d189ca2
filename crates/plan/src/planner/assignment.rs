//! Splits the plan into assignments. An assignment is the complete desired state of one server.

use crate::{
    network::{mesh, routes},
    planner::cluster_view::ClusterView,
    resource, traffic,
    workload::{Lifecycle, projected_files, rolling_restart, template::template_digest, workloads},
};
use api::{
    ClusterState, InstanceId, Name, Timestamp,
    assignment::{AssignedSection, Assignment, NameTable, NetworkAssignment, Peer, PodAssignment, Route, holders},
    cluster::{
        server::{Liveness, ServerSpec},
        transfer::TransferState,
    },
    plan::{Owner, Placement, Wanted},
    spec::{ClusterSpec, HealthCheck, PodTemplate, Power},
};
use std::{
    collections::{BTreeMap, HashMap},
    net::Ipv4Addr,
    sync::Arc,
};

/// Builds the assignment (the complete desired state) of one server. Its generation is 0 until the agent's session sets the real
/// number. Returns `None` if the server or the cluster is not in the store yet.
///
/// For many servers use [`assignments`], which scans the plan only once.
pub fn assignment(state: &ClusterState, server: &Name, names: &Arc<NameTable>) -> Option<Assignment> {
    let view = ClusterView::new(state, Timestamp::default());
    let spec = state.servers.get(server)?;
    let cluster = state.cluster.as_ref()?;
    let mut parts = AssignmentBuilder::default();
    let mut digests = DigestCache::default();
    for pod in pods(state).filter(|pod| pod.placement.server == *server) {
        parts.add(pod, &mut digests);
    }
    let routes = Arc::new(routes::routes(state, server));
    Some(parts.finish(state, ServerContext { server: spec, network: network_assignment(&view, cluster, spec), names, routes }))
}

/// Builds the assignments of all servers. Each equals the result of [`assignment`] for that server.
pub fn assignments(state: &ClusterState, names: &Arc<NameTable>) -> BTreeMap<Name, Assignment> {
    let Some(cluster) = state.cluster.as_ref() else { return BTreeMap::new() };
    let view = ClusterView::new(state, Timestamp::default());
    let mut parts: HashMap<&Name, AssignmentBuilder> = HashMap::new();
    let mut digests = DigestCache::default();
    for pod in pods(state) {
        parts.entry(&pod.placement.server).or_default().add(pod, &mut digests);
    }
    let mut routes = all_routes(&view);
    let shared = Arc::new(routes::finish(routes::job_routes(&view)));
    let cut = view.servers.iter().map(|server| {
        let name = &server.spec.name;
        let routes = routes.remove(name).unwrap_or_else(|| Arc::clone(&shared));
        let parts = parts.remove(name).unwrap_or_default();
        let told = ServerContext { server: server.spec, network: network_assignment(&view, cluster, server.spec), names, routes };
        (name.clone(), parts.finish(state, told))
    });
    cut.collect()
}

/// Whether the control plane has enough reports to build DNS names and routes. If a server has not reported since the control
/// plane started, its instances would be missing from both, and agents would close working connections to them.
pub fn has_all_reports(state: &ClusterState) -> bool {
    state.servers.keys().all(|server| match state.liveness(server) {
        Liveness::Lost | Liveness::AgentAway => true,
        Liveness::Unknown => false,
        Liveness::Alive => state.reports.contains_key(server),
    })
}

/// Returns the routes of each server that has standalone containers or forwarded ports. All other servers share one table with
/// only the jobs' routes.
fn all_routes<'a>(view: &ClusterView<'a>) -> HashMap<&'a Name, Arc<Vec<Route>>> {
    let forwarding = view.state.servers.keys().filter(|server| view.state.forwards.values().any(|own| own.is_on(server)));
    let mut lone: HashMap<&Name, Vec<(&Name, &Placement)>> = forwarding.map(|server| (server, Vec::new())).collect();
    for (name, placement) in routes::placed_containers(view.state) {
        lone.entry(&placement.server).or_default().push((name, placement));
    }
    let jobs = routes::job_routes(view);
    let with_lone = |server, containers: Vec<(&'a Name, &'a Placement)>| {
        let mut table = jobs.clone();
        for (name, placement) in containers {
            routes::add_container(view, &mut table, name, placement);
        }
        routes::add_forwards(view.state, &mut table, server);
        Arc::new(routes::finish(table))
    };
    lone.into_iter().map(|(server, containers)| (server, with_lone(server, containers))).collect()
}

/// A placed pod, with the details that its agent needs.
struct Pod<'a> {
    owner: Owner<'a>,
    placement: &'a Placement,
    template: &'a Arc<PodTemplate>,
    orders: Lifecycle,
    keeps_files: bool,
    once: bool,
    run_of: Option<&'a Name>,
    withdrawn: Option<bool>,
    checks: &'a BTreeMap<Name, HealthCheck>,
}

/// Returns every pod that should exist. Pods that should stop are omitted, because an agent stops and removes any pod that is
/// missing from its assignment. Pods whose template was deleted with their job are omitted too.
fn pods(state: &ClusterState) -> impl Iterator<Item = Pod<'_>> {
    let planned = workloads(state).flat_map(move |workload| {
        let shall_exist = workload
            .placements()
            .iter()
            .filter(move |placement| placement.wanted != Wanted::Stop && !workload.is_predecessor(placement));
        let waiting = rolling_restart::deferred_restarts(state, workload);
        shall_exist.filter_map(move |placement| {
            let template = workload.template_of(placement)?;
            let (checks, keeps_files) = (&workload.offers().checks, waiting.contains(&placement.id));
            let withdrawn = (placement.wanted == Wanted::Drain).then(|| state.withdrawn.contains(&placement.id));
            Some(Pod {
                owner: workload.owner(),
                placement,
                template,
                orders: workload.lifecycle(),
                keeps_files,
                once: workload.runs_once(placement),
                run_of: workload.run_of(),
                withdrawn,
                checks,
            })
        })
    });
    planned.chain(parked_pods(state))
}

/// Returns the original pod of each container that is being moved to another server. That pod stays on its old server, stopped,
/// until the new one is running.
fn parked_pods(state: &ClusterState) -> impl Iterator<Item = Pod<'_>> {
    state.transfers.values().filter(|transfer| transfer.view.state == TransferState::Starting).filter_map(|transfer| {
        let (spec, placement) = (&transfer.source, transfer.parked.as_ref()?);
        let orders = Lifecycle { power: Power::Off, restarts: spec.restarts, grace: spec.grace };
        Some(Pod {
            owner: Owner::Container(&spec.name),
            placement,
            template: &spec.template,
            orders,
            keeps_files: false,
            once: false,
            run_of: None,
            withdrawn: None,
            checks: &spec.offers.checks,
        })
    })
}

/// A cache of template digests, keyed by the template's memory address. Thousands of instances can share one template.
#[derive(Default)]
struct DigestCache(HashMap<*const PodTemplate, String>);

impl DigestCache {
    fn digest(&mut self, template: &Arc<PodTemplate>) -> String {
        self.0.entry(Arc::as_ptr(template)).or_insert_with(|| template_digest(template)).clone()
    }
}

/// The parts of a server's assignment other than its pods.
struct ServerContext<'a> {
    server: &'a ServerSpec,
    network: NetworkAssignment,
    names: &'a Arc<NameTable>,
    routes: Arc<Vec<Route>>,
}

/// Collects the pods and templates of one assignment.
#[derive(Default)]
struct AssignmentBuilder {
    pods: BTreeMap<InstanceId, PodAssignment>,
    templates: BTreeMap<String, Arc<PodTemplate>>,
}

impl AssignmentBuilder {
    fn add(&mut self, pod: Pod<'_>, digests: &mut DigestCache) {
        let template = digests.digest(pod.template);
        let display = pod.owner.instance_name(pod.placement);
        self.templates.entry(template.clone()).or_insert_with(|| Arc::clone(pod.template));
        let assigned = PodAssignment {
            hostname: display.replace('/', "-"),
            display,
            template,
            address: pod.placement.primary_address(pod.template.network).unwrap_or(Ipv4Addr::LOCALHOST),
            leases: pod.placement.leases.clone(),
            wanted: pod.placement.wanted,
            power: pod.orders.power,
            restarts: pod.orders.restarts,
            grace: pod.orders.grace,
            checks: pod.checks.clone(),
            keeps_files: pod.keeps_files,
            once: pod.once,
            run_of: pod.run_of.cloned(),
            withdrawn: pod.withdrawn,
        };
        self.pods.insert(pod.placement.id, assigned);
    }

    fn finish(self, state: &ClusterState, ServerContext { server, network, names, routes }: ServerContext<'_>) -> Assignment {
        let joined = self.pods.values().flat_map(|pod| &pod.leases).map(|lease| &lease.network);
        Assignment {
            generation: 0,
            server: server.name.clone(),
            network,
            networks: resource::network::segment::segments(state, server, joined),
            pods: self.pods,
            volumes: crate::storage::volume::assigned_volumes(state, &server.name, self.templates.values()),
            replaced: state.strays.contains(&server.name),
            given: projected_files::contents(state, self.templates.values()),
            shared: crate::storage::shared::assigned_sources(state),
            keyring: state.keyring.keys.clone(),
            templates: self.templates,
            names: Arc::clone(names),
            routes,
            sections: sections(state, &server.name),
        }
    }
}

/// Returns the sections that have no field of their own in an assignment.
fn sections(state: &ClusterState, server: &Name) -> BTreeMap<String, AssignedSection> {
    let assigned = traffic::assigned_holders(state, server);
    if assigned.is_empty() {
        return BTreeMap::new();
    }
    [(holders::SECTION.to_owned(), AssignedSection { generation: 0, desired: serde_json::json!(assigned) })].into()
}

fn network_assignment(view: &ClusterView<'_>, cluster: &ClusterSpec, own: &ServerSpec) -> NetworkAssignment {
    let others = view.servers.iter().map(|server| server.spec).filter(|server| server.name != own.name);
    let peers = others.map(|server| Peer {
        name: server.name.clone(),
        number: server.number,
        underlay: server.address,
        subnet: server.subnet,
        key: server.facts.wireguard,
    });
    NetworkAssignment {
        number: own.number,
        underlay: own.local_address(),
        subnet: own.subnet,
        range: cluster.range,
        ipv6: cluster.ipv6,
        vni: cluster.vni,
        kind: cluster.network,
        domain: cluster.domain.clone(),
        peers: peers.collect(),
        mesh: mesh::mesh_settings(view.state, own),
        speaker: resource::network::default_bgp::speaker(view.state, own),
    }
}
