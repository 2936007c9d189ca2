//! Tracks which pods on this server belong to a stack, so that the DNS server can tell a query's stack from its source address.
//! It does no I/O.

use model::{
    assignment::{Assignment, NameTable, PodAssignment, StackMember},
    network::dataplane::Uplink,
    primitives::name::{InstanceId, Name},
    spec::NetworkMode,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    sync::Arc,
};

/// The pods on this server that resolve the names of a stack.
#[derive(Default)]
pub struct StackMembers {
    pods: BTreeMap<InstanceId, Arc<StackMember>>,
    /// For each stack that has a pod which is being removed: the names that the stack has had since then. They stay reserved, so
    /// that the pod does not reach a cluster-wide `db` while its own stack is deleted. Each has its last addresses.
    reserved: BTreeMap<Name, BTreeMap<String, Vec<Ipv4Addr>>>,
}

impl StackMembers {
    pub fn is_empty(&self) -> bool {
        self.pods.is_empty()
    }

    /// Follows a new assignment. A pod that has left the assignment remains a member while `is_up` says that it still runs.
    pub fn update(&mut self, previous: Option<&Assignment>, current: &Assignment, is_up: impl Fn(InstanceId) -> bool) {
        let is_reused = |address: &Ipv4Addr| current.pods.values().flat_map(addresses).any(|own| own == *address);
        self.pods.retain(|id, member| !current.pods.contains_key(id) && is_up(*id) && !member.addresses.iter().any(is_reused));
        let leaving: BTreeSet<&Name> = self.pods.values().map(|member| &member.stack).collect();
        self.reserved.retain(|stack, _| leaving.contains(stack));
        for stack in leaving {
            let Some(names) = previous.and_then(|previous| previous.names.stacks.get(stack)) else { continue };
            let reserved = self.reserved.entry(stack.clone()).or_default();
            reserved.values_mut().for_each(Vec::clear);
            reserved.extend(names.clone());
        }
        let in_stacks = current.pods_with(|template| template.stack.is_some());
        self.pods.extend(in_stacks.filter_map(|(id, pod, _)| Some((id, Arc::new(member(current, pod)?)))));
    }

    /// Adds the members and the reserved names to a table for the DNS server.
    pub fn add_to(&self, table: &mut NameTable) {
        for member in self.pods.values() {
            table.members.extend(member.addresses.iter().map(|address| (*address, Arc::clone(member))));
        }
        for (stack, names) in &self.reserved {
            // A partial table omits a stack as soon as its last pod here leaves the assignment, although the stack may live on.
            let last_known = || if table.covered.is_some() { names.clone() } else { BTreeMap::new() };
            let listed = table.stacks.entry(stack.clone()).or_insert_with(last_known);
            for name in names.keys() {
                listed.entry(name.clone()).or_default();
            }
        }
    }
}

/// Returns a pod's membership. A pod in the host's network has none, because its queries look like those of the server itself.
fn member(assignment: &Assignment, pod: &PodAssignment) -> Option<StackMember> {
    let template = assignment.templates.get(&pod.template)?;
    let scope = template.stack.as_ref().filter(|_| matches!(template.network, NetworkMode::Cluster | NetworkMode::Attached))?;
    // The DNS server answers in the first network that has a name. A pod may be in the default network only for its published
    // ports, so the networks that it asks for come first, unless they end at this server.
    let spans_servers =
        |network: &Name| assignment.networks.get(network).is_some_and(|own| !matches!(own.beyond, Uplink::Nowhere));
    let asked = pod.leases.iter().filter(|lease| template.attachments.iter().any(|own| own.network == lease.network));
    let first: Vec<Ipv4Addr> = asked.filter(|lease| spans_servers(&lease.network)).map(|lease| lease.address).collect();
    let addresses = first.iter().copied().chain(addresses(pod).filter(|address| !first.contains(address))).collect();
    Some(StackMember { stack: scope.name.clone(), addresses })
}

fn addresses(pod: &PodAssignment) -> impl Iterator<Item = Ipv4Addr> {
    std::iter::once(pod.address).chain(pod.leases.iter().map(|lease| lease.address))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{self, name};
    use model::{
        plan::Lease,
        spec::{PodTemplate, StackScope},
    };

    const LEASE: Ipv4Addr = Ipv4Addr::new(172, 20, 0, 9);

    /// Returns an assignment in which pod 1 is in the stack `shop`, pod 2 in none, and pod 3 in `shop` and the host's network.
    fn assignment() -> Assignment {
        let mut assignment = testing::assignment(1);
        for (key, network) in [("shop", NetworkMode::Cluster), ("host", NetworkMode::Host)] {
            let stack = Some(StackScope { name: name("shop"), names: Vec::new() });
            assignment.templates.insert(key.to_owned(), Arc::new(PodTemplate { stack, network, ..testing::template() }));
        }
        let leases = vec![Lease { network: name("back"), number: 1, address: LEASE }];
        assignment.pods = model::OrdMap::from_iter([
            (InstanceId(1), PodAssignment { template: "shop".to_owned(), leases, ..testing::pod("web/1", 5) }),
            (InstanceId(2), testing::pod("c1", 6)),
            (InstanceId(3), PodAssignment { template: "host".to_owned(), ..testing::pod("node/1", 7) }),
        ]);
        Arc::make_mut(&mut assignment.names).stacks.insert(name("shop"), [("db".to_owned(), vec![LEASE])].into());
        assignment
    }

    fn table(members: &StackMembers, assignment: &Assignment) -> NameTable {
        let mut table = NameTable::clone(&assignment.names);
        members.add_to(&mut table);
        table
    }

    #[test]
    fn a_pod_of_a_stack_is_known_by_each_address_of_its_own() {
        let (mut members, assignment) = (StackMembers::default(), assignment());
        members.update(None, &assignment, |_| false);
        assert_eq!(table(&members, &assignment).members.into_keys().collect::<Vec<_>>(), [Ipv4Addr::new(10, 70, 1, 5), LEASE]);
    }

    #[test]
    fn a_stopping_pod_keeps_the_last_addresses_of_a_stack_that_a_partial_table_omits() {
        let (mut members, before, mut after) = (StackMembers::default(), assignment(), testing::assignment(2));
        Arc::make_mut(&mut after.names).covered = Some(BTreeSet::new());
        members.update(None, &before, |_| true);
        members.update(Some(&before), &after, |_| true);
        members.update(Some(&after), &after, |_| true);
        assert_eq!(table(&members, &after).stacks["shop"]["db"], [LEASE]);
    }

    #[test]
    fn a_stopping_pod_keeps_its_stack_until_it_has_ended_or_its_address_is_reused() {
        let (before, deleted) = (assignment(), testing::assignment(2));
        let mut reused = testing::assignment(3);
        reused.pods.insert(InstanceId(9), testing::pod("other", 5));
        for (next, is_up) in [(&deleted, false), (&reused, true)] {
            let mut members = StackMembers::default();
            members.update(None, &before, |_| true);
            members.update(Some(&before), &deleted, |_| true);
            members.update(Some(&deleted), &deleted, |_| true);
            let stopping = table(&members, &deleted);
            assert!(stopping.members.contains_key(&LEASE) && stopping.stacks["shop"]["db"].is_empty());
            members.update(Some(&deleted), next, |_| is_up);
            assert_eq!(table(&members, next), NameTable::default());
        }
    }
}
