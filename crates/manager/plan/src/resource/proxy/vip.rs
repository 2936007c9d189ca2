//! Expands a floating IP into a keepalived container on each of its servers, in the host network.

use super::instances;
use crate::resource::{Expansion, container_spec, managed_container, part_name};
use api::{
    ClusterState, Error, Name, Result,
    resource::{Record, Vip},
    spec::{ContainerSpec, NetworkMode, PodTemplate},
};
use programs::keepalived;
use std::net::IpAddr;

/// Rejects a floating IP whose address is already in use or has changed, and chooses its VRRP virtual router id.
pub fn admit(state: &ClusterState, name: &Name, spec: Vip, before: Option<&Vip>) -> Result<Vip> {
    spec.servers.iter().try_for_each(|server| container_name(name, server).map(drop))?;
    if before.is_some_and(|before| before.address != spec.address) {
        return Err(Error::usage(format!("{name} cannot change its address")).hint("delete it, and create it again"));
    }
    let others = state.records.all().filter(|record| before.is_none() || record.name != *name);
    let others: Vec<_> = others.filter_map(|record| Some((&record.name, record.spec.floating_ip()?))).collect();
    if let Some((other, _)) = others.iter().find(|(_, other)| other.address == spec.address) {
        return Err(Error::conflict(format!("{} is the floating IP of {other} already", spec.address)));
    }
    let is_near = |other: &Vip| other.servers.iter().any(|server| spec.servers.contains(server));
    // The floating IP keeps its router id, unless another floating IP has that id on one of the new servers.
    let mut ids = before.map(|before| before.router).into_iter().chain(1..=u8::MAX);
    let router = ids.find(|id| !others.iter().any(|(_, other)| other.router == *id && is_near(other)));
    let router = router.ok_or_else(|| Error::conflict("these servers have 255 floating IPs, which is the maximum for VRRP"))?;
    Ok(Vip { router, ..spec })
}

fn container_name(name: &Name, server: &Name) -> Result<Name> {
    part_name(name, format_args!("vrrp-{server}"))
}

/// Expands a floating IP into its keepalived containers. A server that has left the cluster gets no container, and a draining
/// server gets the lowest priority.
pub fn expand(state: &ClusterState, record: &Record, spec: &Vip) -> Expansion {
    let mut out = Expansion::default();
    let mut servers: Vec<_> = spec.servers.iter().filter_map(|server| state.servers.get(server)).collect();
    servers.sort_by_key(|server| server.draining);
    let addresses: Vec<IpAddr> = servers.iter().map(|server| server.address).collect();
    for (rank, server) in servers.into_iter().enumerate() {
        let Ok(name) = container_name(&record.name, &server.name) else { continue };
        let dir = keepalived::config_dir(spec, &addresses, rank, instances::address(state, record, &server.name));
        let mut main = managed_container::template(dir, &name, &spec.image, &mut out);
        main.rights.add = vec!["NET_ADMIN".to_owned(), "NET_RAW".to_owned()];
        let template = PodTemplate { network: NetworkMode::Host, ..PodTemplate::new(main) };
        out.containers.push(ContainerSpec { name, server: Some(server.name.clone()), ..container_spec(record, template) });
    }
    out
}
