//! Keeps a pod's policies in the firewall from before it gets an interface until it is removed. This module does no I/O.

use super::isolation::addresses;
use crate::engine::pods::Pods;
use model::{InstanceId, assignment::Assignment, network::policies::PolicyFilter};
use std::{net::Ipv4Addr, sync::Arc};

/// Returns the input of the firewall. A pod that is being removed keeps its applied policies. Any pod keeps the addresses that
/// it still has, unless another pod has been given them.
pub fn filter(assignment: &Assignment, pods: &Pods, applied: Option<&PolicyFilter>) -> PolicyFilter {
    let mut filter = assignment.network.policies.clone();
    if let Some(applied) = applied {
        for (id, pod) in applied.pods.iter().filter(|(id, _)| pods.contains_key(*id) && !assignment.pods.contains_key(*id)) {
            filter.pods.insert(*id, pod.clone());
            for (name, policy) in pod.policies.iter().filter_map(|name| applied.policies.get_key_value(name)) {
                filter.policies.entry(name.clone()).or_insert_with(|| Arc::clone(policy));
            }
        }
    }
    let is_assigned = |address: Ipv4Addr| assignment.pods.values().flat_map(addresses).any(|own| own == address);
    for (id, selected) in &mut filter.pods {
        if !assignment.pods.contains_key(id) {
            selected.addresses.retain(|address| !is_assigned(*address));
        }
        let Some(pod) = pods.get(id) else { continue };
        let linked = pod.further.iter().map(|link| link.address).chain(pod.address).filter(|address| !address.is_loopback());
        let former: Vec<_> = linked.filter(|address| !selected.addresses.contains(address) && !is_assigned(*address)).collect();
        selected.addresses.extend(former);
    }
    filter
}

/// Whether the firewall has all policies and addresses of a pod, and its isolation group. Until then, the pod must get no interface.
pub fn is_enforced(applied: &PolicyFilter, assignment: &Assignment, id: InstanceId) -> bool {
    let assigned = &assignment.network.policies;
    let has_policies = assigned.pods.get(&id).is_none_or(|wanted| {
        applied.pods.get(&id).is_some_and(|own| own.policies == wanted.policies && own.addresses.is_superset(&wanted.addresses))
    });
    has_policies && assigned.group_of(id).is_none_or(|wanted| applied.group_of(id) == Some(wanted))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{engine::ledger::PodRecord, pod::Pod, testing};
    use model::{network::policies::SelectedPod, spec::ContainerKind};

    #[test]
    fn a_pod_is_limited_from_before_its_start_until_its_removal() {
        let (mut assignment, mut pods) = (testing::assignment(1), Pods::default());
        let (id, pod, name) = (InstanceId(1), testing::pod("web/1", 9), testing::name("p"));
        let selected = SelectedPod { addresses: [pod.address].into(), policies: [name.clone()].into() };
        assignment.network.policies =
            PolicyFilter { pods: [(id, selected)].into(), policies: [(name, Arc::default())].into(), ..Default::default() };
        assignment.pods.insert(id, pod.clone());
        let running = filter(&assignment, &pods, None);
        assert!(!is_enforced(&PolicyFilter::default(), &assignment, id) && is_enforced(&running, &assignment, id));

        pods.insert(id, Pod::new(PodRecord::new(pod.display.clone(), ContainerKind::App)));
        assignment = testing::assignment(2);
        assert_eq!(filter(&assignment, &pods, Some(&running)), running);
        assignment.pods.insert(InstanceId(2), pod);
        assert!(filter(&assignment, &pods, Some(&running)).pods[&id].addresses.is_empty());
        assert!(filter(&assignment, &Pods::default(), Some(&running)).is_empty());
    }
}
