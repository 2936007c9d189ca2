//! Names: which addresses answer to a job, an instance and a container. They follow from the plan and the reports.

use crate::{
    planner::cluster_view::{ClusterView, ObservedState},
    resource::network,
    workload::workloads,
};
use api::{
    ClusterState, Name, Timestamp,
    assignment::NameTable,
    cluster::server::Liveness,
    plan::{Placement, Wanted},
    resource::{Kind, Webserver},
    spec::{NetworkMode, PodTemplate},
};
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
};

/// The address that leads to an instance: its own, or its server's where it has none. None: no address does.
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

/// Names that instances have beside their own, as they are found.
#[derive(Default)]
struct Aliases(BTreeMap<Name, Vec<Ipv4Addr>>);

impl Aliases {
    /// An instance that serves, by its address, and by those in networks that know it by other names.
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

    /// Who is called so by name comes first: an alias leads nowhere else.
    fn merge_into(self, state: &ClusterState, names: &mut BTreeMap<String, Vec<Ipv4Addr>>) {
        let is_free = |alias: &Name| !state.jobs.contains_key(alias) && !state.containers.contains_key(alias);
        names.extend(self.0.into_iter().filter(|(alias, _)| is_free(alias)).map(|(alias, own)| (alias.to_string(), own)));
    }
}

/// What DNS answers, relative to the cluster's domain. A name nobody serves is absent.
///
/// A job's name has one address per slot, in order of slots: that of the newest instance that serves, so that there are
/// never two of one slot while an upgrade replaces it.
pub fn name_table(state: &ClusterState) -> NameTable {
    let view = ClusterView::new(state, Timestamp::default());
    let (mut names, mut aliases, mut lease_servers) = (BTreeMap::new(), Aliases::default(), BTreeMap::new());
    for workload in workloads(state) {
        let mut addresses = Vec::new();
        for placement in routable_by_slot(&view, workload.placements()).into_values() {
            let Some(template) = workload.template_of(placement) else { continue };
            let Some(address) = address(state, template, placement) else { continue };
            let further = placement.leases.iter().map(|lease| lease.address).filter(|further| *further != address);
            let own: Vec<Ipv4Addr> = std::iter::once(address).chain(further).collect();
            aliases.add(template, placement, address);
            lease_servers.extend(placement.leases.iter().map(|lease| (lease.address, placement.server.clone())));
            // Several may share their server's.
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
        // As in Swarm: the name leads to the virtual address, and this one to who is behind it.
        vip.map(|_| names.insert(format!("tasks.{name}"), addresses.clone()));
        names.insert(name, vip.map_or(addresses, |vip| vec![vip]));
    }
    aliases.merge_into(state, &mut names);
    NameTable {
        names,
        hosts: host_names(&view),
        domains: forwarded_domains(&view),
        networks: network::subnets(state),
        lans: network::lan_subnets(state),
        ipv6: network::ipv6_prefixes(state),
        lease_servers,
        withheld: Default::default(),
    }
}

/// The domain of services, once there are endpoints.
const SERVICE_DOMAIN: &str = "consul";

/// Endpoints answer for services. One that is not there is not asked.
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

/// Host names, each with the addresses of the web server that has it as a site, else of its container's server. One whose container does not serve is there
/// without addresses, so that nobody asks elsewhere for it.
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

/// The instance of each slot that names and routes lead to.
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

/// May names and routes lead to this instance?
pub(crate) fn is_routable(view: &ClusterView<'_>, placement: &Placement) -> bool {
    placement.wanted == Wanted::Run && view.observe(placement) == ObservedState::Serving
}

/// The addresses at which containers reach a web server: its floating IP, else those of its servers that are not lost.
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
