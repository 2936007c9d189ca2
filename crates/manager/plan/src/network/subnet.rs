//! Allocates a subnet of the cluster's address range to each joining server.

use api::{ClusterState, Error, Result};
use ipnet::Ipv4Net;
use std::{collections::BTreeMap, net::Ipv4Addr};

/// Returns the subnet for the next server: the lowest free one. The range's very first subnet is used only when no other is left,
/// so that server 1 of `10.0.0.0/16` gets `10.0.1.0/24`.
///
/// Fails with `Conflict` when all subnets are in use, and with `Failed` before the cluster is started.
pub fn next_subnet(state: &ClusterState) -> Result<Ipv4Net> {
    let cluster = state.cluster.as_ref().ok_or_else(|| Error::failed("the cluster has not been started: run roost up"))?;
    let (range, prefix) = (cluster.range, cluster.server_prefix);
    let subnets = range.subnets(prefix).map_err(|_| {
        Error::failed(format!("a server's subnet /{prefix} does not fit into the cluster's range {range}: use a longer prefix"))
    })?;
    let taken: BTreeMap<Ipv4Addr, Ipv4Addr> =
        state.servers.values().map(|server| (server.subnet.network(), server.subnet.broadcast())).collect();
    let first = range.subnets(prefix).into_iter().flatten().next();
    let in_use = super::job_vip::virtual_addresses(state);
    let mut unused =
        subnets.skip(1).chain(first).filter(|subnet| in_use.range(subnet.network()..=subnet.broadcast()).next().is_none());
    unused.find(|subnet| is_free(&taken, subnet)).ok_or_else(|| {
        Error::conflict(format!(
            "no /{prefix} is left in the cluster's range {range}: each belongs to one of its {} servers{}",
            taken.len(),
            if in_use.is_empty() { "" } else { " or has virtual addresses" }
        ))
        .hint("delete a server, or create the cluster again with a larger range: roost up --range 10.0.0.0/11")
    })
}

/// Whether `subnet` overlaps none of the `taken` subnets. The taken subnets never overlap each other, so only the last one that
/// starts before the end of `subnet` has to be checked.
fn is_free(taken: &BTreeMap<Ipv4Addr, Ipv4Addr>, subnet: &Ipv4Net) -> bool {
    taken.range(..=subnet.broadcast()).next_back().is_none_or(|(_, end)| *end < subnet.network())
}
