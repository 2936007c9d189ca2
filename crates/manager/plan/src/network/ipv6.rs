//! IPv6 addresses of instances. They are computed from the IPv4 addresses, and stored nowhere.

use crate::resource::network;
use api::{
    ClusterState, Name,
    plan::{Lease, Placement},
    resource::network::DEFAULT,
    spec::NetworkMode,
};
use ipnet::{Ipv4Net, Ipv6Net};
use std::collections::BTreeMap;

/// The IPv6 addresses of an instance with their prefix lengths, by network.
pub fn ipv6_addresses(state: &ClusterState, placement: &Placement, mode: NetworkMode) -> BTreeMap<Name, Ipv6Net> {
    let of = |lease: &Lease| {
        let network = network::by_name(state, &lease.network)?;
        let (prefix, part) = (network.subnet6?, network.server_subnet(0)?);
        Some((lease.network.clone(), prefix.subnet(Ipv4Net::new(lease.address, part.prefix_len()).ok()?)))
    };
    let first = || {
        let prefix = state.cluster.as_ref()?.ipv6.filter(|_| mode == NetworkMode::Cluster)?;
        let own = Ipv4Net::new(placement.address, state.servers.get(&placement.server)?.subnet.prefix_len()).ok()?;
        Some((Name::parse("network", DEFAULT).ok()?, prefix.subnet(own)))
    };
    placement.leases.iter().filter_map(of).chain(first()).collect()
}
