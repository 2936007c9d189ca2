//! Computes each server's routes: its published ports, and the pods that they forward to.

use crate::{
    network::{
        dns_names::{is_routable, routable_by_slot},
        vservices::tracker::{Resolved, Tracker},
    },
    planner::cluster_view::{ClusterView, ObservedState},
    workload::template::{effective_revision, template_of, templates},
};
use api::{
    ClusterState, Name, Timestamp,
    assignment::{Backend, Route},
    plan::{Owner, Placement, Wanted, WorkloadId},
    report::Phase,
    spec::{JobSpec, NetworkMode, PodTemplate, PortRange, Power, Spread, Vip},
};
use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    net::{Ipv4Addr, SocketAddrV4},
    sync::Arc,
};

/// The routes of one server, by port. The first workload to claim a port keeps it.
type RouteTable = BTreeMap<Port, Claim>;

/// A port range with its virtual address, or with `None` if the ports are the server's own.
type Port = (Option<Ipv4Addr>, PortRange);

/// The owner of a published port, the address that it is bound to, and the targets that it forwards to.
#[derive(Clone, PartialEq, Eq)]
struct Claim {
    owner: Name,
    address: Option<Ipv4Addr>,
    spread: Spread,
    targets: Vec<Backend>,
    /// The targets by server, if each server forwards only to its own.
    local: Option<Arc<BTreeMap<Name, Vec<Backend>>>>,
}

/// Returns every published port of a server with its targets. A job's ports are on every server, and a standalone container's
/// only on its own.
///
/// A port without ready pods is listed without targets, so that connections to it are refused.
pub fn routes(state: &ClusterState, server: &Name) -> Vec<Route> {
    let mut jobs = JobRoutes::default();
    jobs.update(&ClusterView::new(state, Timestamp::default()), &state.jobs.keys().cloned().map(WorkloadId::Job).collect());
    Arc::unwrap_or_clone(jobs.on(state, server, &state.containers.keys().cloned().collect()))
}

/// The routes of all jobs and virtual services, whose ports are on every server.
#[derive(Clone, Default)]
pub(crate) struct JobRoutes {
    by_job: BTreeMap<Name, RouteTable>,
    by_vservice: BTreeMap<Name, RouteTable>,
    vservices: Tracker,
    /// The routes of a server that has none of its own.
    shared: Arc<Vec<Route>>,
    /// Whether the targets of any port differ between servers.
    has_local: bool,
}

impl JobRoutes {
    /// Computes the routes of the changed jobs and of the affected virtual services again, and returns whether any differ.
    pub fn update(&mut self, view: &ClusterView<'_>, changed: &BTreeSet<WorkloadId>) -> bool {
        let mut differs = false;
        for job in changed.iter().filter_map(WorkloadId::job) {
            let fresh = view.state.jobs.get(job).map(|spec| job_routes(view, spec)).filter(|table| !table.is_empty());
            differs |= self.by_job.remove(job) != fresh;
            self.by_job.extend(fresh.map(|table| (job.clone(), table)));
        }
        for name in self.vservices.update(view.state, changed) {
            let fresh = self.vservices.resolve(view, &name).and_then(|service| vservice_routes(&name, &service));
            differs |= self.by_vservice.remove(&name) != fresh;
            self.by_vservice.extend(fresh.map(|table| (name, table)));
        }
        if differs {
            let table = self.merged();
            self.has_local = table.values().any(|claim| claim.local.is_some());
            self.shared = Arc::new(finish(table));
        }
        differs
    }

    /// Returns all routes of a server. `containers` must include its standalone containers that publish ports.
    pub fn on(&self, state: &ClusterState, server: &Name, containers: &BTreeSet<Name>) -> Arc<Vec<Route>> {
        if !self.has_local && containers.is_empty() && !state.forwards.values().any(|forward| forward.is_on(server)) {
            return Arc::clone(&self.shared);
        }
        let (view, mut table) = (ClusterView::of_server(state, server), self.merged());
        for claim in table.values_mut() {
            if let Some(local) = &claim.local {
                claim.targets = local.get(server).cloned().unwrap_or_default();
            }
        }
        for name in containers {
            let here = state
                .placements_of(Owner::Container(name))
                .iter()
                .filter(|one| one.server == *server && one.wanted == Wanted::Run);
            here.for_each(|placement| add_container(&view, &mut table, name, placement));
        }
        add_forwards(state, &mut table, server);
        Arc::new(finish(table))
    }

    /// Returns the routes that every server has, with the targets of all servers.
    pub fn shared(&self) -> &[Route] {
        &self.shared
    }

    fn merged(&self) -> RouteTable {
        let mut table = RouteTable::new();
        for (port, claim) in self.by_vservice.values().chain(self.by_job.values()).flatten() {
            table.entry(*port).or_insert_with(|| claim.clone());
        }
        table
    }
}

/// Adds the ports of the layer 4 load balancers on this server, which the kernel forwards.
fn add_forwards(state: &ClusterState, table: &mut RouteTable, server: &Name) {
    for (owner, forward) in state.forwards.iter().filter(|(_, forward)| forward.is_on(server)) {
        let Route { address, vip, spread, targets, .. } = forward.route.clone();
        table.entry((vip, forward.route.ports())).or_insert(Claim {
            owner: owner.clone(),
            address,
            spread,
            targets,
            local: None,
        });
    }
}

/// Returns the standalone containers that are placed and meant to run.
pub(crate) fn placed_containers(state: &ClusterState) -> impl Iterator<Item = (&Name, &Placement)> {
    let plans = state.container_plans.iter().filter(|(name, _)| state.containers.contains_key(*name));
    plans.filter_map(|(name, plan)| Some((name, plan.placement.as_ref()?))).filter(|(_, p)| p.wanted == Wanted::Run)
}

/// Returns the published ports of one job, and those of its virtual address.
fn job_routes(view: &ClusterView<'_>, spec: &JobSpec) -> RouteTable {
    let (job, mut table) = (&spec.name, RouteTable::new());
    if spec.vip.is_none() && templates(spec).all(|template| template.publish.is_empty()) {
        return table;
    }
    let plan = view.state.job_plans.get(job);
    if let Some(template) = template_of(spec, effective_revision(spec, plan.map(AsRef::as_ref))) {
        claim(&mut table, job, template);
    }
    let mut behind = Vec::new();
    for placement in plan.iter().flat_map(|plan| backends(view, spec, &plan.placements)) {
        if let Some(template) = template_of(spec, placement.revision) {
            claim(&mut table, job, template);
            add_targets(&mut table, job, template, placement);
            behind.extend(placement.primary_address(template.network).map(|address| (address, &placement.server)));
        }
    }
    table.extend(spec.vip.iter().flat_map(|vip| vip_routes(job, vip, &behind)));
    table
}

/// Returns the instances that a job's ports lead to. Nothing replaces a persistent instance whose check fails, so those that run
/// are used while none is ready.
fn backends<'a>(view: &ClusterView<'_>, spec: &JobSpec, placements: &'a [Placement]) -> Vec<&'a Placement> {
    let ready = routable_by_slot(view, placements);
    if !ready.is_empty() || !spec.is_persistent() {
        return ready.into_values().collect();
    }
    let runs = |one: &&Placement| {
        one.wanted == Wanted::Run
            && matches!(view.observe(one), ObservedState::Pending | ObservedState::Unhealthy)
            && view.report(one).is_some_and(|report| report.phase == Phase::Running)
    };
    placements.iter().filter(runs).collect()
}

/// Returns the ports of a job's virtual address, each with all the job's ready instances as targets.
fn vip_routes(owner: &Name, vip: &Vip, behind: &[(Ipv4Addr, &Name)]) -> impl Iterator<Item = (Port, Claim)> {
    vip.ports.iter().map(|port| {
        let backend =
            |&(address, server)| Backend { address: SocketAddrV4::new(address, port.target), weight: vip.weight(server) };
        let targets = behind.iter().map(backend).collect();
        (
            (vip.address, PortRange::new(port.port, port.count, port.protocol)),
            Claim { owner: owner.clone(), address: None, spread: vip.spread, targets, local: None },
        )
    })
}

/// Returns the ports of a virtual service at its address and on the servers, or `None` if it has no address.
fn vservice_routes(owner: &Name, Resolved { spec, endpoints }: &Resolved<'_>) -> Option<RouteTable> {
    let (address, mut table) = (spec.address?, RouteTable::new());
    for (index, port) in spec.ports.iter().enumerate() {
        // Through an instance in the host's network, a service could lead to any port of a server.
        let routed = endpoints.iter().filter(|one| one.template.network != NetworkMode::Host);
        let placed = routed
            .filter_map(|one| Some((&one.placement.server, Backend::from(SocketAddrV4::new(one.address, one.ports[index]?)))));
        let listed =
            spec.endpoints.iter().filter_map(|one| Some(Backend::from(SocketAddrV4::new(one.address, one.target(port)?))));
        let claim = |is_local: bool| {
            let local = (is_local && spec.endpoints.is_empty()).then(|| {
                let mut by_server = BTreeMap::<Name, Vec<Backend>>::new();
                placed.clone().for_each(|(server, target)| by_server.entry(server.clone()).or_default().push(target));
                Arc::new(by_server)
            });
            let targets = placed.clone().map(|(_, target)| target).chain(listed.clone()).collect();
            Claim { owner: owner.clone(), address: None, spread: spec.spread, targets, local }
        };
        table.extend(port.host_ports().map(|ports| ((None, ports), claim(spec.local_on_servers))));
        table.insert((Some(address), PortRange::new(port.port, 1, port.protocol)), claim(spec.local_in_cluster));
    }
    Some(table)
}

/// Adds the published ports of a standalone container.
fn add_container(view: &ClusterView<'_>, table: &mut RouteTable, name: &Name, placement: &Placement) {
    let Some(spec) = view.state.containers.get(name) else { return };
    claim(table, name, &spec.template);
    // Route to a standalone container as soon as it is started, so that its ports work by the time it is reported as running. A
    // container with a readiness probe gets traffic only once it is ready.
    let has_readiness_probe = spec.template.containers.iter().any(|container| container.probes.readiness.is_some());
    let is_starting = !has_readiness_probe
        && spec.power == Power::On
        && matches!(view.observe(placement), ObservedState::Absent | ObservedState::Pending);
    if is_starting || is_routable(view, placement) {
        add_targets(table, name, &spec.template, placement);
    }
}

fn claim(table: &mut RouteTable, owner: &Name, template: &PodTemplate) {
    for port in &template.publish {
        if let Entry::Vacant(free) = table.entry((None, port.host_ports())) {
            let local = template.publish_locally.then(Arc::default);
            free.insert(Claim { owner: owner.clone(), address: port.address, spread: Spread::Turns, targets: Vec::new(), local });
        }
    }
}

fn add_targets(table: &mut RouteTable, owner: &Name, template: &PodTemplate, placement: &Placement) {
    let Some(address) = placement.primary_address(template.network) else { return };
    for port in &template.publish {
        let Some(claim) = table.get_mut(&(None, port.host_ports())).filter(|claim| claim.owner == *owner) else { continue };
        let target = Backend::from(SocketAddrV4::new(address, port.container));
        claim.targets.push(target);
        if let Some(local) = &mut claim.local {
            Arc::make_mut(local).entry(placement.server.clone()).or_default().push(target);
        }
    }
}

/// Converts the table into the list of routes for an assignment.
fn finish(table: RouteTable) -> Vec<Route> {
    let route = |((vip, ports), Claim { address, spread, targets, .. }): (Port, Claim)| Route {
        port: ports.first,
        count: ports.count(),
        except: Vec::new(),
        protocol: ports.protocol,
        address,
        vip,
        spread,
        targets,
    };
    table.into_iter().map(route).collect()
}
