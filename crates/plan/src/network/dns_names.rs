//! Builds the cluster's DNS name table from the plan and the reports: the addresses of each job, instance and container.

use crate::{
    planner::cluster_view::{ClusterView, ObservedState},
    resource::network,
    workload::{Workload, workloads},
};
use api::{
    ClusterState, Name, Timestamp,
    assignment::NameTable,
    cluster::server::Liveness,
    plan::{Placement, Wanted},
    resource::{Kind, Webserver},
    spec::{NetworkMode, PodTemplate, Power, StackScope},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
};

/// Returns the address at which an instance is reached: its own, or its server's if it uses the host network. Returns `None` if
/// there is no such IPv4 address.
pub fn address(state: &ClusterState, template: &PodTemplate, placement: &Placement) -> Option<Ipv4Addr> {
    match template.network {
        NetworkMode::Cluster | NetworkMode::Attached => placement.primary_address(template.network),
        NetworkMode::None => None,
        NetworkMode::Host => match state.servers.get(&placement.server)?.address {
            IpAddr::V4(address) => Some(address),
            IpAddr::V6(_) => None,
        },
    }
}

/// Collects the DNS aliases of instances, each with its addresses.
#[derive(Default)]
struct Aliases(BTreeMap<Name, Vec<Ipv4Addr>>);

impl Aliases {
    /// Adds a ready instance under its pod-wide aliases, and under the aliases of each network that it is attached to.
    fn add(&mut self, template: &PodTemplate, placement: &Placement, address: Ipv4Addr) {
        self.add_address(&template.naming.aliases, address);
        for lease in &placement.leases {
            let attachments = template.attachments.iter().filter(|attachment| attachment.network == lease.network);
            attachments.for_each(|attachment| self.add_address(&attachment.aliases, lease.address));
            if lease.address != address {
                self.add_address(&template.naming.aliases, lease.address);
            }
        }
    }

    fn add_address(&mut self, aliases: &[Name], address: Ipv4Addr) {
        for alias in aliases {
            let own = self.0.entry(alias.clone()).or_default();
            if !own.contains(&address) {
                own.push(address);
            }
        }
    }

    /// Adds the aliases to the name table, except those that are also the name of a job or container, which takes precedence.
    fn merge_into(self, state: &ClusterState, names: &mut BTreeMap<String, Vec<Ipv4Addr>>) {
        let is_free = |alias: &Name| !state.jobs.contains_key(alias) && !state.containers.contains_key(alias);
        names.extend(self.0.into_iter().filter(|(alias, _)| is_free(alias)).map(|(alias, own)| (alias.to_string(), own)));
    }
}

/// The addresses that one name of a stack may resolve to.
#[derive(Default)]
struct Candidates {
    ready: BTreeSet<Ipv4Addr>,
    /// The addresses of instances that are meant to run but are not ready. Programs resolve their own name, or that of a peer,
    /// before it is healthy, so these are used while no instance is ready.
    unready: BTreeSet<Ipv4Addr>,
}

/// Collects the names that the pods of each stack have for each other.
#[derive(Default)]
struct StackNames {
    stacks: BTreeMap<Name, BTreeMap<String, Candidates>>,
    /// The server of each address in an additional network that a name may resolve to.
    lease_servers: BTreeMap<Ipv4Addr, Name>,
}

impl StackNames {
    /// Adds the names of a workload in a stack. They are listed even if the workload has no instance.
    fn add_workload(&mut self, view: &ClusterView<'_>, workload: Workload<'_>, current: &StackScope) {
        self.add(current, "", false, &[]);
        let ready = routable_by_slot(view, workload.placements());
        for placement in workload.placements() {
            let Some(template) = workload.template_of(placement) else { continue };
            let Some(address) = address(view.state, template, placement) else { continue };
            let is_ready = ready.get(&placement.slot).is_some_and(|one| one.id == placement.id);
            if !is_ready && !is_expected(view, workload, placement) {
                continue;
            }
            // An instance that was started before its job joined the stack has no names of its own.
            let scope = template.stack.as_ref().unwrap_or(current);
            let own: Vec<Ipv4Addr> = placement.leases.iter().map(|lease| lease.address).chain([address]).collect();
            self.lease_servers.extend(placement.leases.iter().map(|lease| (lease.address, placement.server.clone())));
            match workload.vip() {
                Some(vip) => {
                    self.add(scope, "", is_ready, if is_ready { std::slice::from_ref(&vip) } else { &own });
                    self.add(scope, "tasks.", is_ready, &own);
                }
                None => self.add(scope, "", is_ready, &own),
            }
        }
    }

    fn add(&mut self, scope: &StackScope, prefix: &str, is_ready: bool, addresses: &[Ipv4Addr]) {
        let names = self.stacks.entry(scope.name.clone()).or_default();
        for name in &scope.names {
            let Candidates { ready, unready } = names.entry(format!("{prefix}{}", name.to_ascii_lowercase())).or_default();
            let candidates = if is_ready { ready } else { unready };
            candidates.extend(addresses);
        }
    }

    fn resolve(&self) -> BTreeMap<Name, BTreeMap<String, Vec<Ipv4Addr>>> {
        let choose = |(name, Candidates { ready, unready }): (&String, &Candidates)| -> (String, Vec<Ipv4Addr>) {
            (name.clone(), if ready.is_empty() { unready } else { ready }.iter().copied().collect())
        };
        self.stacks.iter().map(|(stack, names)| (stack.clone(), names.iter().map(choose).collect())).collect()
    }
}

/// Whether an instance is meant to run on a server that can run it, and has not completed.
fn is_expected(view: &ClusterView<'_>, workload: Workload<'_>, placement: &Placement) -> bool {
    placement.wanted == Wanted::Run
        && workload.lifecycle().power != Power::Off
        && !workload.is_predecessor(placement)
        && !matches!(view.observe(placement), ObservedState::NoServer | ObservedState::Lost | ObservedState::Completed)
}

/// Builds the DNS name table, with names relative to the cluster's domain. A job or container without a ready instance has no
/// entry.
///
/// A job's name has one address per slot, in slot order. It is the address of the newest ready instance, so a slot never appears
/// twice while an upgrade replaces its instance.
pub fn name_table(state: &ClusterState) -> NameTable {
    let view = ClusterView::new(state, Timestamp::default());
    let (mut names, mut aliases, mut lease_servers) = (BTreeMap::new(), Aliases::default(), BTreeMap::new());
    let mut stacks = StackNames::default();
    for workload in workloads(state) {
        if let Some(scope) = &workload.template().stack {
            stacks.add_workload(&view, workload, scope);
        }
        let mut addresses = Vec::new();
        for placement in routable_by_slot(&view, workload.placements()).into_values() {
            let Some(template) = workload.template_of(placement) else { continue };
            let Some(address) = address(state, template, placement) else { continue };
            let further = placement.leases.iter().map(|lease| lease.address).filter(|further| *further != address);
            let own: Vec<Ipv4Addr> = std::iter::once(address).chain(further).collect();
            aliases.add(template, placement, address);
            lease_servers.extend(placement.leases.iter().map(|lease| (lease.address, placement.server.clone())));
            // Several instances in the host network may share their server's address.
            if template.network == NetworkMode::Cluster || !addresses.contains(&address) {
                addresses.push(address);
            }
            addresses.extend(&own[1..]);
            names.extend(workload.instance_dns_name(placement).map(|name| (name, own)));
        }
        if addresses.is_empty() {
            continue;
        }
        let (name, vip) = (workload.name.to_string(), workload.vip());
        // As in Docker Swarm, the job's name resolves to its virtual address, and `tasks.NAME` resolves to the instances.
        vip.map(|_| names.insert(format!("tasks.{name}"), addresses.clone()));
        names.insert(name, vip.map_or(addresses, |vip| vec![vip]));
    }
    aliases.merge_into(state, &mut names);
    lease_servers.append(&mut stacks.lease_servers);
    NameTable {
        names: names.into(),
        covered: None,
        hosts: host_names(&view),
        domains: forwarded_domains(&view),
        networks: network::subnets(state),
        lans: network::lan_subnets(state),
        ipv6: network::ipv6_prefixes(state),
        lease_servers: lease_servers.into(),
        withheld: Default::default(),
        stacks: stacks.resolve(),
        members: Default::default(),
    }
}

/// The DNS domain for service discovery. It is forwarded only if the cluster has a discovery endpoint.
const SERVICE_DOMAIN: &str = "consul";

/// Maps the service discovery domain to the addresses of the ready discovery endpoints. The map is empty if the cluster has no
/// endpoints.
fn forwarded_domains(view: &ClusterView<'_>) -> BTreeMap<String, Vec<Ipv4Addr>> {
    let state = view.state;
    let endpoints = state.records.of_kind(Kind::Endpoint).map(|record| &record.name);
    let serves = |name: &Name| {
        let placement = state.container_plans.get(name)?.placement.as_ref()?;
        is_routable(view, placement).then_some(placement.address)
    };
    let all: Vec<_> = endpoints.map(serves).collect();
    if all.is_empty() { BTreeMap::new() } else { [(SERVICE_DOMAIN.to_owned(), all.into_iter().flatten().collect())].into() }
}

/// Maps each external host name of a container to addresses: those of the web server that has a site of that name, or else that
/// of the container's server. If the container is not ready, the name is listed without addresses, so that queries for it are not
/// forwarded upstream.
fn host_names(view: &ClusterView<'_>) -> BTreeMap<String, Vec<Ipv4Addr>> {
    let state = view.state;
    let named = state.containers.iter().flat_map(|(name, spec)| spec.hosts.iter().map(move |host| (name, host)));
    let webserver = |host: &String| {
        state.records.of_kind(Kind::Webserver).find_map(|record| match &record.spec {
            api::resource::Spec::Webserver(own) if own.sites.contains_key(host) => Some(own),
            _ => None,
        })
    };
    let address = |name: &Name, host| {
        let placement = state.container_plans.get(name)?.placement.as_ref()?;
        if !is_routable(view, placement) {
            return None;
        }
        match (webserver(host), state.servers.get(&placement.server)?.address) {
            (Some(own), _) => Some(entry_addresses(state, own)),
            (None, IpAddr::V4(address)) => Some(vec![address]),
            (None, IpAddr::V6(_)) => None,
        }
    };
    named.map(|(name, host)| (host.clone(), address(name, host).unwrap_or_default())).collect()
}

/// Returns the instance of each slot that receives traffic: the newest one that is ready and meant to run.
pub(crate) fn routable_by_slot<'a>(view: &ClusterView<'_>, placements: &'a [Placement]) -> BTreeMap<u32, &'a Placement> {
    let mut chosen: BTreeMap<u32, &Placement> = BTreeMap::new();
    for placement in placements.iter().filter(|placement| is_routable(view, placement)) {
        let best = chosen.entry(placement.slot).or_insert(placement);
        if best.id < placement.id {
            *best = placement;
        }
    }
    chosen
}

/// Whether DNS names and routes may point to this instance. It must be ready and meant to run.
pub(crate) fn is_routable(view: &ClusterView<'_>, placement: &Placement) -> bool {
    placement.wanted == Wanted::Run && view.observe(placement) == ObservedState::Serving
}

/// Returns the addresses at which containers reach a web server: its floating IP, or else the addresses of its servers that are
/// not lost.
fn entry_addresses(state: &ClusterState, webserver: &Webserver) -> Vec<Ipv4Addr> {
    if let Some(vip) = &webserver.vip {
        return vec![vip.address];
    }
    let servers = webserver.all_servers();
    let live = servers.iter().filter(|server| servers.len() == 1 || state.liveness(server) != Liveness::Lost);
    let address = |server| match state.servers.get::<Name>(server)?.address {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(_) => None,
    };
    live.filter_map(address).collect()
}
