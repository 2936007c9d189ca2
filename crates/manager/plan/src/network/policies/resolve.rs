//! Turns the labels and port names of one policy into addresses and numbers.

use crate::{
    network::vservices::{Labels, instance_name},
    workload::Workload,
};
use api::{
    ClusterState,
    network::policies::{Permit, PermittedPorts, ResolvedPolicy},
    object::{LabelSelector, ObjectKind, ObjectRef},
    plan::{Owner, Placement},
    project::{DEFAULT, ProjectId},
    resource::{
        Policy,
        policy::{PROJECT_LABEL, PolicyPeer, PolicyPort, PolicyRange, PolicyRule},
        vservice::{INSTANCE_LABEL, TargetPort},
    },
    spec::{NamedPort, NetworkMode, PodTemplate, Protocol},
};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{Ipv4Addr, SocketAddrV4},
};

pub(super) type ProjectLabels = BTreeMap<ProjectId, BTreeMap<String, String>>;

/// Returns the labels of every project: its own and its name.
pub(super) fn project_labels(state: &ClusterState) -> ProjectLabels {
    let labels = |name: &str| {
        let metadata = state.metadata.get(&ObjectRef::new(ObjectKind::Project, name).path());
        let mut all = metadata.map(|own| own.labels.clone()).unwrap_or_default();
        all.insert(PROJECT_LABEL.to_owned(), name.to_owned());
        all
    };
    let stored = state.projects.all().map(|project| (project.id, labels(project.name.as_str())));
    stored.chain([(ProjectId::DEFAULT, labels(DEFAULT))]).collect()
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Ingress,
    Egress,
}

impl Direction {
    pub fn rules(self, policy: &Policy) -> Option<&[PolicyRule]> {
        if self == Self::Ingress { policy.ingress.as_deref() } else { policy.egress.as_deref() }
    }

    /// Whether the isolation of projects lets `own` have any connection with `other` in this direction.
    pub fn is_open(self, state: &ClusterState, own: ProjectId, other: ProjectId) -> bool {
        let (from, to) = if self == Self::Ingress { (other, own) } else { (own, other) };
        crate::network::isolation::admits(state, from, to)
    }
}

/// An instance in any state, with the template of its own revision.
pub(super) struct Instance<'a> {
    pub owner: Owner<'a>,
    pub placement: &'a Placement,
    pub template: &'a PodTemplate,
    labels: Labels<'a>,
}

impl<'a> Instance<'a> {
    pub fn new(state: &'a ClusterState, owner: Owner<'a>, placement: &'a Placement, template: &'a PodTemplate) -> Self {
        Self { owner, placement, template, labels: Labels::of(state, owner, template, placement) }
    }

    pub fn matches(&self, selector: &LabelSelector) -> bool {
        selector.0.iter().all(|requirement| match requirement.key.as_str() {
            INSTANCE_LABEL => requirement.accepts(Some(&instance_name(self.owner, self.template, self.placement))),
            key => requirement.accepts(self.labels.get(key)),
        })
    }

    pub fn addresses(&self) -> BTreeSet<Ipv4Addr> {
        let first = (self.template.network == NetworkMode::Cluster).then_some(self.placement.address);
        self.placement.leases.iter().map(|lease| lease.address).chain(first).collect()
    }
}

pub(super) const fn has_own_addresses(template: &PodTemplate) -> bool {
    matches!(template.network, NetworkMode::Cluster | NetworkMode::Attached)
}

/// Resolves a policy of one project.
pub(super) struct Resolver<'a> {
    pub state: &'a ClusterState,
    pub labels: &'a ProjectLabels,
    pub project: ProjectId,
    /// The projects whose instances have been read.
    pub inputs: BTreeSet<ProjectId>,
}

impl<'a> Resolver<'a> {
    pub fn resolve(&mut self, policy: &Policy) -> ResolvedPolicy {
        let mut permits = |direction: Direction| {
            let rules = direction.rules(policy)?.iter().enumerate();
            Some(rules.map(|(position, rule)| (position.to_string(), self.permit(policy, direction, rule))).collect())
        };
        ResolvedPolicy { ingress: permits(Direction::Ingress), egress: permits(Direction::Egress) }
    }

    fn permit(&mut self, policy: &Policy, direction: Direction, rule: &PolicyRule) -> Permit {
        let peers: Vec<Instance<'a>> = rule.peers.iter().flat_map(|peer| self.instances(direction, peer)).collect();
        let mut permit = Permit {
            instances: peers.iter().flat_map(Instance::addresses).collect(),
            ranges: rule.ranges.clone(),
            ports: (!rule.ports.is_empty()).then(|| rule.ports.iter().filter_map(numbers).collect()),
            ..Permit::default()
        };
        if rule.peers.is_empty() && rule.ranges.is_empty() {
            let everything = [IpNet::V4(Ipv4Net::default()), IpNet::V6(Ipv6Net::default())];
            permit.ranges = everything.map(|range| PolicyRange { range, except: Vec::new() }).into();
        }
        if rule.ports.iter().all(|port| numbers(port).is_some()) {
            return permit;
        }
        let destinations = match direction {
            Direction::Ingress => self.instances(direction, &PolicyPeer { selector: policy.selector.clone(), projects: None }),
            Direction::Egress if permit.ranges.is_empty() => peers,
            Direction::Egress => {
                self.instances(direction, &PolicyPeer { projects: Some(LabelSelector::default()), ..PolicyPeer::default() })
            }
        };
        for port in &rule.ports {
            let Some(TargetPort::Name(name)) = &port.port else { continue };
            let named = if port.protocol == Protocol::Tcp { &mut permit.tcp } else { &mut permit.udp };
            for instance in &destinations {
                let Some(number) = NamedPort::find(&instance.template.ports, name, port.protocol) else { continue };
                named.extend(instance.addresses().into_iter().map(|address| SocketAddrV4::new(address, number)));
            }
        }
        permit
    }

    /// Returns a peer's instances. Isolated projects are left out, except the default project, which has the shared web servers.
    fn instances(&mut self, direction: Direction, peer: &PolicyPeer) -> Vec<Instance<'a>> {
        let state = self.state;
        let mut projects: Vec<ProjectId> = match &peer.projects {
            Some(selector) => self.labels.iter().filter(|(_, labels)| selector.matches(labels)).map(|(id, _)| *id).collect(),
            None => vec![self.project],
        };
        projects.retain(|other| other.is_default() || direction.is_open(state, self.project, *other));
        let mut all = Vec::new();
        for project in projects {
            self.inputs.insert(project);
            let jobs = project.entries(&state.jobs).map(|(name, _)| Owner::Job(name));
            let containers = project.entries(&state.containers).map(|(name, _)| Owner::Container(name));
            for workload in jobs.chain(containers).filter_map(|owner| Workload::find(state, owner)) {
                let current = workload.placements().iter().filter(|placement| !workload.is_predecessor(placement));
                let own = current.filter_map(|placement| {
                    Some(Instance::new(state, workload.owner(), placement, workload.template_of(placement)?))
                });
                all.extend(own.filter(|instance| instance.matches(&peer.selector)));
            }
        }
        all
    }
}

/// Returns the numbers of a port, or `None` if it is a name.
fn numbers(port: &PolicyPort) -> Option<PermittedPorts> {
    let (first, last) = match port.port {
        None => (0, u16::MAX),
        Some(TargetPort::Number(first)) => (first, port.last.unwrap_or(first)),
        Some(TargetPort::Name(_)) => return None,
    };
    Some(PermittedPorts { protocol: port.protocol, first, last })
}
