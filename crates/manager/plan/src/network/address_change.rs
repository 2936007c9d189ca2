//! Moves a placed container to the static address that its spec requests. It remains the same instance, so it keeps its files.

use crate::{
    network::address::is_usable,
    planner::proposal::{Proposal, apply, set_plan},
};
use api::{
    ClusterState, Name,
    plan::{ContainerPlan, Placement, Wanted},
};
use std::{collections::HashSet, net::Ipv4Addr};

/// Adds the requested address changes to a proposal. A container keeps its old address while another instance has the new one.
pub(crate) fn apply_address_changes(state: &ClusterState, proposal: &mut Proposal) {
    if address_requests(state).next().is_none() {
        return;
    }
    // Repeat, because the address that one container releases may be the one that another requests.
    while grant(state, proposal) {}
}

/// Grants the requests for addresses that are free. Returns whether any was granted.
fn grant(state: &ClusterState, proposal: &mut Proposal) -> bool {
    let (next, mut granted) = (apply(state, proposal), false);
    let mut taken: HashSet<Ipv4Addr> = next.placements().map(|(_, placement)| placement.address).collect();
    for (name, plan, address) in address_requests(&next).filter(|(.., address)| taken.insert(*address)) {
        let placement = plan.placement.clone().map(|placement| Placement { address, ..placement });
        set_plan(&mut proposal.containers, name, ContainerPlan { placement, ..plan.clone() });
        granted = true;
    }
    granted
}

/// Returns the containers that request a different address in their server's subnet. Containers of a managed resource, such as a
/// database, are skipped, because nothing would restart them.
fn address_requests(state: &ClusterState) -> impl Iterator<Item = (&Name, &ContainerPlan, Ipv4Addr)> {
    let claimants: Vec<_> =
        state.index().claimants().filter_map(|one| state.containers.get_key_value(one.container()?)).collect();
    claimants.into_iter().filter_map(|(name, spec)| {
        let (address, plan) = (spec.address?, state.container_plans.get(name)?);
        let placement = plan.placement.as_ref().filter(|placement| placement.address != address)?;
        let is_current =
            placement.wanted == Wanted::Run && placement.belongs_to(spec.created) && !state.owners.contains_key(name);
        (is_current && is_usable(state.servers.get(&placement.server)?, address)).then_some((name, plan.as_ref(), address))
    })
}
