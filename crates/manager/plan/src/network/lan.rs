//! Allocates addresses on a physical LAN. A container never gets the address of the router or of a server, which would make that
//! machine unreachable.

use crate::network::address::AddressPool;
use api::{ClusterState, Error, Result, resource::network::Lan};
use ipnet::Ipv4Net;
use std::net::{IpAddr, Ipv4Addr};

/// Returns the pool of LAN addresses that can be allocated to containers.
pub(crate) fn pool(state: &ClusterState, lan: &Lan, subnet: Ipv4Net) -> AddressPool {
    let mut pool = AddressPool::for_range(subnet, lan.ip_range.unwrap_or(subnet));
    pool.reserve(lan.router(subnet));
    for server in state.servers.values() {
        if let IpAddr::V4(address) = server.address {
            pool.reserve(address);
        }
    }
    pool
}

/// Rejects a static address that is reserved or belongs to a server. As in Docker, the address may be outside the allocation
/// range.
pub(crate) fn check(state: &ClusterState, lan: &Lan, subnet: Ipv4Net, address: Ipv4Addr) -> Result<()> {
    if [subnet.network(), subnet.broadcast(), lan.router(subnet)].contains(&address) {
        return Err(Error::usage(format!(
            "address {address} is reserved by the LAN or its gateway: use another address in {subnet}"
        )));
    }
    match state.servers.values().find(|server| server.address == address) {
        Some(server) => Err(Error::conflict(format!("address {address} is taken by server {}", server.name))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::InstanceId;

    #[test]
    fn the_range_is_handed_out_without_the_router_and_the_ends_of_the_subnet() {
        for (range, wanted) in [("10.9.0.252/30", &[252, 253][..]), ("10.9.0.0/30", &[1, 2, 3]), ("10.9.0.64/32", &[64])] {
            let lan = Lan { interface: "eth1".into(), gateway: Some([10, 9, 0, 254].into()), ip_range: range.parse().ok() };
            let mut pool = pool(&ClusterState::default(), &lan, "10.9.0.0/24".parse().unwrap());
            let all = std::iter::from_fn(|| pool.choose(InstanceId(1)).inspect(|address| pool.reserve(*address)));
            assert_eq!(all.map(|address| address.octets()[3]).collect::<Vec<_>>(), wanted);
        }
    }
}
