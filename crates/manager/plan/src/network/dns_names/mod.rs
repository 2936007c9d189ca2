//! Builds the cluster's DNS name table from the plan and the reports: the addresses of each job, instance and container.

pub(crate) mod index;
pub(crate) mod partial;
mod stacks;
mod vservices;
mod workload;

use crate::{network::changed_slots, planner::cluster_view::ClusterView};
use api::{
    ClusterState, Name, Timestamp,
    assignment::NameTable,
    cluster::server::Liveness,
    plan::{Placement, Wanted},
    resource::{Kind, Site, Spec, Webserver},
    spec::{NetworkMode, PodTemplate},
};
use std::{
    collections::BTreeMap,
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

/// Builds the DNS name table, with names relative to the cluster's domain. A job or container without a ready instance has no
/// entry, except for a database with a virtual address.
///
/// A job's name has one address per slot, in slot order. It is the address of the newest ready instance, so a slot never appears
/// twice while an upgrade replaces its instance.
pub fn name_table(state: &ClusterState) -> NameTable {
    let mut index = index::NameIndex::default();
    index.update(&ClusterView::new(state, Timestamp::default()), &changed_slots::all(state), false);
    NameTable::clone(index.complete())
}

/// Returns the DNS name of one instance of a job, such as `web-1.web`.
fn instance_name(job: &Name, slot: u32) -> String {
    format!("{job}-{slot}.{job}")
}

/// The DNS domain for service discovery. It is forwarded only if the cluster has a discovery endpoint.
const SERVICE_DOMAIN: &str = "consul";

/// Maps the service discovery domain to the addresses of the ready discovery endpoints. Each project that has endpoints has an
/// entry, under its prefix.
fn forwarded_domains(view: &ClusterView<'_>) -> BTreeMap<String, Vec<Ipv4Addr>> {
    let state = view.state;
    let endpoints = state.records.of_kind(Kind::Endpoint).map(|record| &record.name);
    let serves = |name: &Name| {
        let placement = state.container_plans.get(name)?.placement.as_ref()?;
        is_routable(view, placement).then_some(placement.address)
    };
    let mut domains: BTreeMap<String, Vec<Ipv4Addr>> = BTreeMap::new();
    for name in endpoints {
        domains.entry(name.project().prefix() + SERVICE_DOMAIN).or_default().extend(serves(name));
    }
    domains
}

/// Maps each external host name of a container to addresses: those of the web server that has a site of that name, or else that
/// of the container's server. If the container is not ready, the name is listed without addresses, so that queries for it are not
/// forwarded upstream. A name has the prefix of its container's project.
fn host_names(view: &ClusterView<'_>) -> BTreeMap<String, Vec<Ipv4Addr>> {
    let state = view.state;
    let claimants = view.placements().claimants().filter_map(|one| state.containers.get_key_value(one.container()?));
    let named = claimants.flat_map(|(name, spec)| spec.hosts.iter().map(move |host| (name, host)));
    let webserver = |name: &Name, host: &String| {
        state.records.of_kind(Kind::Webserver).find_map(|record| {
            let Spec::Webserver(own) = &record.spec else { return None };
            // Any project can have a site of this name on a web server of its own.
            let project = |site: &Site| if site.project.is_default() { record.name.project() } else { site.project };
            (project(own.sites.get(host)?) == name.project()).then_some(own)
        })
    };
    let address = |name: &Name, host| {
        let placement = state.container_plans.get(name)?.placement.as_ref()?;
        if !is_routable(view, placement) {
            return None;
        }
        match (webserver(name, host), state.servers.get(&placement.server)?.address) {
            (Some(own), _) => Some(entry_addresses(state, own)),
            (None, IpAddr::V4(address)) => Some(vec![address]),
            (None, IpAddr::V6(_)) => None,
        }
    };
    named.filter_map(|(name, host)| Some((name.project().qualify(host).ok()?, address(name, host).unwrap_or_default()))).collect()
}

/// Returns the instance of each slot that receives traffic: the newest one that is ready and meant to run.
pub(crate) fn routable_by_slot<'a>(
    view: &ClusterView<'_>,
    placements: impl IntoIterator<Item = &'a Placement>,
) -> BTreeMap<u32, &'a Placement> {
    let mut ready: Vec<&Placement> = placements.into_iter().filter(|placement| is_routable(view, placement)).collect();
    ready.sort_by_key(|placement| (placement.slot, std::cmp::Reverse(placement.id)));
    ready.dedup_by_key(|placement| placement.slot);
    ready.into_iter().map(|placement| (placement.slot, placement)).collect()
}

/// Returns the one among a slot's instances that receives traffic.
pub(crate) fn routable<'a>(view: &ClusterView<'_>, slot: &'a [Placement]) -> Option<&'a Placement> {
    slot.iter().filter(|placement| is_routable(view, placement)).max_by_key(|placement| placement.id)
}

/// Whether DNS names and routes may point to this instance. It must be meant to run, and be ready or presumed ready.
pub(crate) fn is_routable(view: &ClusterView<'_>, placement: &Placement) -> bool {
    placement.wanted == Wanted::Run && view.is_ready_for_traffic(placement)
}

/// Returns the addresses at which containers reach a web server: its floating IP, or else the addresses of its servers that are
/// not lost. An address that a provider routes is on all of those servers, so it would lead their containers to a proxy that is down.
fn entry_addresses(state: &ClusterState, webserver: &Webserver) -> Vec<Ipv4Addr> {
    if let Some(IpAddr::V4(address)) = webserver.vip.as_ref().filter(|vip| vip.provider.is_none()).map(|vip| vip.address) {
        return vec![address];
    }
    let servers = webserver.all_servers();
    let live = servers.iter().filter(|server| servers.len() == 1 || state.liveness(server) != Liveness::Lost);
    let address = |server| match state.servers.get::<Name>(server)?.address {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(_) => None,
    };
    live.filter_map(address).collect()
}
