//! Computes what this server's firewall and DNS server need to keep projects apart. It does no I/O.

use crate::{engine::pods::Pods, network::dataplane::gateway};
use model::{
    InstanceId,
    assignment::{Assignment, PodAssignment},
    collections::CollectMap as _,
    network::{
        dataplane::Dataplane,
        isolation::{DnsClients, Grant, Grantee, LocalPod, ProjectFilter},
    },
    project::ProjectId,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    sync::Arc,
};

pub type LocalPods = BTreeMap<InstanceId, LocalPod>;

/// Returns the pods outside the default project, and the shared web servers. A pod that is being removed or relinked keeps its
/// former addresses, unless another pod has been given them.
pub fn local_pods(assignment: &Assignment, pods: &Pods) -> LocalPods {
    let proxies: BTreeSet<Ipv4Addr> = assignment.network.projects.values().flat_map(|own| &own.proxies).copied().collect();
    let mut all = LocalPods::new();
    for (id, pod) in &assignment.pods {
        let project = ProjectId::of(&pod.display);
        if !project.is_default() || proxies.contains(&pod.address) {
            all.insert(*id, LocalPod { project, addresses: addresses(pod).collect() });
        }
    }
    let is_assigned = |address: Ipv4Addr| assignment.pods.values().flat_map(addresses).any(|own| own == address);
    for (id, pod) in pods.iter().filter(|(_, pod)| !ProjectId::DEFAULT.owns(&pod.record.display)) {
        let own = all
            .entry(*id)
            .or_insert_with(|| LocalPod { project: ProjectId::of(&pod.record.display), addresses: BTreeSet::new() });
        let linked = pod.further.iter().map(|link| link.address).chain(pod.address);
        let former: Vec<_> = linked.filter(|address| !own.addresses.contains(address) && !is_assigned(*address)).collect();
        own.addresses.extend(former);
    }
    all
}

/// Whether a dataplane was computed for these local pods.
pub fn is_current(dataplane: &Dataplane, pods: &LocalPods) -> bool {
    dataplane.projects.as_ref().map_or(pods.is_empty(), |filter| filter.pods == *pods)
}

/// Returns the input of the firewall, or `None` in a cluster without projects.
pub fn filter(assignment: &Assignment, pods: LocalPods) -> Option<Arc<ProjectFilter>> {
    let projects = &assignment.network.projects;
    if projects.is_empty() && pods.is_empty() {
        return None;
    }
    let mut members: BTreeMap<Ipv4Addr, ProjectId> =
        projects.iter().flat_map(|(id, own)| own.addresses.keys().map(move |address| (*address, *id))).collect_map();
    for address in assignment.pods.values().flat_map(addresses) {
        members.remove(&address);
    }
    members.extend(by_address(&pods));
    let known: BTreeSet<ProjectId> = members.values().copied().chain([ProjectId::DEFAULT]).collect();
    let mut grants = BTreeSet::new();
    for (&to, own) in projects.iter().filter(|(id, _)| known.contains(*id)) {
        for rule in own.inbound.iter().filter(|rule| known.contains(&rule.from)) {
            grants.insert(Grant { from: Grantee::Project(rule.from), to, port: rule.port.map(|port| (rule.protocol, port)) });
        }
        grants.extend(own.inbound.contains(&model::project::InboundRule::ANY).then_some(Grant {
            from: Grantee::Any,
            to,
            port: None,
        }));
        grants.extend(own.proxies.iter().map(|proxy| Grant { from: Grantee::Proxy(*proxy), to, port: None }));
    }
    Some(Arc::new(ProjectFilter { members, pods, grants }))
}

/// Whether the firewall has all addresses of a pod in the pod's project. Until then, the pod must get no interface.
pub fn is_enforced(filter: Option<&ProjectFilter>, id: InstanceId, pod: &PodAssignment) -> bool {
    let project = ProjectId::of(&pod.display);
    let Some(filter) = filter else { return project.is_default() };
    (project.is_default() || filter.pods.contains_key(&id))
        && addresses(pod).all(|address| filter.members.get(&address).copied().unwrap_or_default() == project)
}

/// Returns the DNS server's view of its clients, or `None` in a cluster without projects.
pub fn dns_clients(assignment: &Assignment, pods: &LocalPods) -> Option<Arc<DnsClients>> {
    let network = &assignment.network;
    (!network.projects.is_empty() || !pods.is_empty()).then(|| {
        let server = vec![gateway(network.subnet), Ipv4Addr::LOCALHOST];
        Arc::new(DnsClients { pods: by_address(pods).collect(), server, projects: network.projects.clone() })
    })
}

fn by_address(pods: &LocalPods) -> impl Iterator<Item = (Ipv4Addr, ProjectId)> {
    let isolated = pods.values().filter(|pod| !pod.project.is_default());
    isolated.flat_map(|pod| pod.addresses.iter().map(move |address| (*address, pod.project)))
}

/// Returns a pod's addresses. The loopback address stands for none.
pub(super) fn addresses(pod: &PodAssignment) -> impl Iterator<Item = Ipv4Addr> {
    pod.leases.iter().map(|lease| lease.address).chain([pod.address]).filter(|address| !address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{engine::ledger::PodRecord, pod::Pod, testing};
    use model::spec::ContainerKind;

    #[test]
    fn an_address_is_in_its_project_from_before_the_start_until_it_is_reused() {
        let (mut assignment, mut pods) = (testing::assignment(1), Pods::default());
        let current = |assignment: &Assignment, pods: &Pods| filter(assignment, local_pods(assignment, pods));
        let (first, second) = (testing::pod("0p000001--web/1", 9), testing::pod("web/1", 9));
        assert_eq!(current(&assignment, &pods), None);
        assert!(!is_enforced(None, InstanceId(1), &first) && is_enforced(None, InstanceId(2), &second));

        assignment.pods.insert(InstanceId(1), first.clone());
        let running = current(&assignment, &pods);
        assert!(is_enforced(running.as_deref(), InstanceId(1), &first));

        let mut stopping = Pod::new(PodRecord::new(first.display.clone(), ContainerKind::App));
        stopping.address = Some(first.address);
        pods.insert(InstanceId(1), stopping);
        assignment.pods.clear();
        assert_eq!(current(&assignment, &pods), running);

        assignment.pods.insert(InstanceId(2), second.clone());
        assert!(!is_enforced(running.as_deref(), InstanceId(2), &second));
        assert!(is_enforced(current(&assignment, &pods).as_deref(), InstanceId(2), &second));
    }
}
