//! Admission of a static address for an existing container. The container stays on its server, where its files are.

use crate::container;
use api::{
    ClusterState, Error, Name, Result,
    cluster::server::ServerSpec,
    plan::Owner,
    resource::{Kind, Network, Spec, network::DEFAULT},
    spec::{ContainerSpec, NetworkMode, Power},
};
use ipnet::Ipv4Net;
use std::{net::Ipv4Addr, sync::Arc};

/// Returns the container's spec with a static address in a network. If no network is named, uses the one whose subnet contains
/// the address, or else the container's first network.
pub fn set(state: &ClusterState, spec: &ContainerSpec, address: Ipv4Addr, network_name: Option<&Name>) -> Result<ContainerSpec> {
    let name = &spec.name;
    if spec.power == Power::Frozen {
        return Err(Error::conflict(format!("container {name} is frozen")).hint(format!("unfreeze it: roost unfreeze {name}")));
    }
    let mut joined = spec.template.attachments.iter().map(|attachment| &attachment.network);
    let first = joined.clone().next().filter(|_| spec.template.network == NetworkMode::Attached);
    let has = |own: &&Name| network(state, own).and_then(|own| own.subnet).is_some_and(|subnet| subnet.contains(&address));
    match network_name.or_else(|| joined.find(has)).or(first) {
        Some(network) if network.as_str() != DEFAULT => set_in_attached_network(state, spec, address, network),
        _ => set_in_default_network(state, spec, address),
    }
}

fn set_in_default_network(state: &ClusterState, spec: &ContainerSpec, address: Ipv4Addr) -> Result<ContainerSpec> {
    if spec.template.network != NetworkMode::Cluster {
        return Err(Error::not_found(format!("{} is not in network {DEFAULT}", spec.name)));
    }
    check_in_server_subnet(state, &spec.name, address, |server| Some(server.subnet))?;
    let fresh = ContainerSpec { address: Some(address), ..spec.clone() };
    let mut others = state.clone();
    others.container_plans.remove(&spec.name);
    container::check_address(&others, &fresh)?;
    check_unclaimed(state, &spec.name, address).map(|()| fresh)
}

fn set_in_attached_network(state: &ClusterState, spec: &ContainerSpec, address: Ipv4Addr, which: &Name) -> Result<ContainerSpec> {
    let (name, mut template) = (&spec.name, spec.template.as_ref().clone());
    let Some(attachment) = template.attachments.iter_mut().find(|attachment| attachment.network == *which) else {
        let hint = format!("join it: roost network join {which} {name}");
        return Err(Error::not_found(format!("{name} is not in network {which}")).hint(hint));
    };
    attachment.address = Some(address);
    check_in_server_subnet(state, name, address, |server| network(state, which)?.server_subnet(server.number))?;
    plan::validate_attachments(state, Owner::Container(name), &template)?;
    check_unclaimed(state, name, address).map(|()| ContainerSpec { template: Arc::new(template), ..spec.clone() })
}

fn network<'a>(state: &'a ClusterState, name: &Name) -> Option<&'a Network> {
    if let Spec::Network(network) = &state.records.get(Kind::Network, name)?.spec { Some(network) } else { None }
}

/// Rejects an address outside the subnet of the container's server.
fn check_in_server_subnet(
    state: &ClusterState,
    name: &Name,
    address: Ipv4Addr,
    subnet: impl Fn(&ServerSpec) -> Option<Ipv4Net>,
) -> Result<()> {
    let placement = state.container_plans.get(name).and_then(|plan| plan.placement.as_ref());
    let Some(server) = placement.and_then(|placement| state.servers.get(&placement.server)) else { return Ok(()) };
    match subnet(server).filter(|subnet| !subnet.contains(&address)) {
        Some(subnet) => Err(Error::usage(format!(
            "address {address} is outside the subnet of {name} on {}: use one of {subnet}",
            server.name
        ))),
        None => Ok(()),
    }
}

/// Rejects an address that another container has requested, even if the planner has not assigned it yet.
fn check_unclaimed(state: &ClusterState, name: &Name, address: Ipv4Addr) -> Result<()> {
    let asks = |spec: &ContainerSpec| {
        spec.address == Some(address) || spec.template.attachments.iter().any(|one| one.address == Some(address))
    };
    match state.containers.values().find(|other| other.name != *name && asks(other)) {
        Some(other) => Err(Error::conflict(format!("address {address} is taken by {}", name.mention(other.name.as_str())))),
        None => Ok(()),
    }
}
