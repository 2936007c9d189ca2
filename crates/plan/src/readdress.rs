//! Gives a placed container the static address that its spec asks for. It stays the same instance, so it keeps its files.

use crate::{
    address::is_usable,
    lease::put,
    proposal::{Proposal, apply},
};
use api::{
    Name, Snapshot,
    plan::{ContainerPlan, Placement, Wanted},
};
use std::{collections::HashSet, net::Ipv4Addr};

/// Adds the new addresses to a proposal. A container keeps its old one while another has the new one.
pub(crate) fn settle(snapshot: &Snapshot, proposal: &mut Proposal) {
    if wishes(snapshot).next().is_none() {
        return;
    }
    // The address that one container leaves may be the one that another asks for.
    while grant(snapshot, proposal) {}
}

/// Grants the wishes for free addresses. True if there was one.
fn grant(snapshot: &Snapshot, proposal: &mut Proposal) -> bool {
    let (next, mut granted) = (apply(snapshot, proposal), false);
    let mut taken: HashSet<Ipv4Addr> = next.placements().map(|(_, placement)| placement.address).collect();
    for (name, plan, address) in wishes(&next).filter(|(.., address)| taken.insert(*address)) {
        let placement = plan.placement.clone().map(|placement| Placement { address, ..placement });
        put(&mut proposal.containers, name, ContainerPlan { placement, ..plan.clone() });
        granted = true;
    }
    granted
}

/// Containers that ask for another address of their server. Those of nouns are left alone: nobody would restart them.
fn wishes(snapshot: &Snapshot) -> impl Iterator<Item = (&Name, &ContainerPlan, Ipv4Addr)> {
    snapshot.containers.iter().filter_map(|(name, spec)| {
        let (address, plan) = (spec.address?, snapshot.container_plans.get(name)?);
        let placement = plan.placement.as_ref().filter(|placement| placement.address != address)?;
        let is_current =
            placement.wanted == Wanted::Run && placement.belongs_to(spec.created) && !snapshot.owners.contains_key(name);
        (is_current && is_usable(snapshot.servers.get(&placement.server)?, address)).then_some((name, plan.as_ref(), address))
    })
}
