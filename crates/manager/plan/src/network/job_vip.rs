//! Allocates the virtual addresses of jobs, virtual services and databases.

use api::{
    ClusterState, Error, Name, Result,
    resource::{Kind, Spec, Vservice},
    spec::{PodTemplate, Vip, VipPort, service_account::api_address},
};
use ipnet::Ipv4Net;
use std::{collections::BTreeSet, net::Ipv4Addr};

/// Validates a job's virtual address settings and fills in the defaults: the next free address, and the ports that the job
/// publishes.
pub fn virtual_address(state: &ClusterState, mut vip: Vip, template: &PodTemplate) -> Result<Vip> {
    if vip.ports.is_empty() {
        let published = template.publish.iter();
        vip.ports = published
            .map(|port| VipPort { port: port.container, target: port.container, count: port.count, protocol: port.protocol })
            .collect();
    }
    vip.check()?;
    if let Some(server) = vip.weights.keys().find(|server| !state.servers.contains_key(*server)) {
        return Err(Error::not_found(format!("no server {server} to give a weight to")).hint("see: roost server list"));
    }
    vip.address = Some(free_address(state, vip.address)?);
    Ok(vip)
}

/// Returns the address that was asked for if it is free, or the next free one if none was.
pub(crate) fn free_address(state: &ClusterState, asked: Option<Ipv4Addr>) -> Result<Ipv4Addr> {
    let [home, overflow] = vip_subnets(state)?;
    let of_services: BTreeSet<Ipv4Addr> = Vservice::all(&state.records).filter_map(|(_, spec)| spec.address).collect();
    let of_databases: BTreeSet<Ipv4Addr> = database_addresses(state).collect();
    let taken: BTreeSet<Ipv4Addr> = state.jobs.values().filter_map(|job| job.vip.as_ref()?.address).collect();
    let subnets = state.servers.values().map(|server| server.subnet);
    let subnets = Ipv4Net::aggregate(&subnets.filter(|own| overflow.contains(own) || own.contains(&overflow)).collect());
    let is_on_server = |address: &Ipv4Addr| subnets.iter().any(|subnet| subnet.contains(address));
    Ok(match asked {
        Some(address) if !home.contains(&address) && !overflow.contains(&address) => {
            return Err(Error::usage(format!("virtual address {address} is outside of {home} and {overflow}"))
                .hint("leave it out, and the next free one is taken"));
        }
        Some(address) if address == api_address(home) => {
            return Err(Error::conflict(format!("virtual address {address} is that of the Kubernetes API")));
        }
        Some(address) if is_on_server(&address) => {
            return Err(Error::conflict(format!("virtual address {address} is in the subnet of a server")));
        }
        Some(address) if taken.contains(&address) => {
            return Err(Error::conflict(format!("virtual address {address} is taken by another job")));
        }
        Some(address) if of_services.contains(&address) => {
            return Err(Error::conflict(format!("virtual address {address} is taken by a vservice")));
        }
        Some(address) if of_databases.contains(&address) => {
            return Err(Error::conflict(format!("virtual address {address} is taken by a database")));
        }
        Some(address) => address,
        None => home
            .hosts()
            .chain(overflow.hosts().rev().filter(|address| !is_on_server(address)))
            .find(|address| !taken.contains(address) && !of_services.contains(address) && !of_databases.contains(address))
            .ok_or_else(|| exhausted(taken.len() + of_services.len() + of_databases.len()))?,
    })
}

fn exhausted(count: usize) -> Error {
    Error::conflict(format!("no virtual address is left: the services and jobs of all projects share {count}")).hint(
        "delete an unused service, or use a headless one (clusterIP: None in Kubernetes), which needs no address; \
         a new cluster has more addresses with a larger --range",
    )
}

/// Returns the virtual address of the database with this name, if it has one.
pub(crate) fn database_address(state: &ClusterState, name: &Name) -> Option<Ipv4Addr> {
    let Spec::Db(db) = &state.records.get(Kind::Db, name)?.spec else { return None };
    db.history.address
}

fn database_addresses(state: &ClusterState) -> impl Iterator<Item = Ipv4Addr> {
    state.records.of_kind(Kind::Db).filter_map(|record| database_address(state, &record.name))
}

/// Returns the virtual addresses of all jobs, virtual services and databases.
pub fn virtual_addresses(state: &ClusterState) -> BTreeSet<Ipv4Addr> {
    let index = state.index();
    let of_jobs = index.claimants().filter_map(|one| state.jobs.get(one.job()?)?.vip.as_ref()?.address);
    Vservice::all(&state.records).filter_map(|(_, spec)| spec.address).chain(of_jobs).chain(database_addresses(state)).collect()
}

/// Returns the subnets for virtual addresses: the first subnet of the cluster's range, and the last eighth of that range. Servers
/// get both last. Fails if a server uses the first.
fn vip_subnets(state: &ClusterState) -> Result<[Ipv4Net; 2]> {
    let cluster = state.cluster.as_ref().ok_or_else(|| Error::failed("the cluster has not been started: run roost up"))?;
    let first = Ipv4Net::new(cluster.range.network(), cluster.server_prefix).map_err(|error| Error::failed(error.to_string()))?;
    match state.servers.values().find(|server| server.subnet.contains(&first) || first.contains(&server.subnet)) {
        Some(server) => Err(Error::conflict(format!("virtual addresses would be in {first}, which server {} has", server.name))
            .hint(format!("give it another: roost server set-subnet {} <subnet>", server.name))),
        None => Ok([
            first,
            Ipv4Net::new(cluster.range.broadcast(), cluster.range.prefix_len() + 3).map_or(first, |last| last.trunc()),
        ]),
    }
}
