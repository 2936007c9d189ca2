//! Allocates the virtual address of a virtual service, and its ports on the servers.

use crate::{
    network::{job_vip::free_address, port_ranges::allows_vservice, published_ports::is_used_by_host},
    workload::claimants,
};
use api::{
    ClusterState, Error, Name, Result,
    path::STORE_PORT,
    project::ProjectId,
    resource::{
        Kind, Vservice,
        vservice::{Exposure, NODE_PORTS, VservicePort},
    },
    spec::{PortRange, Protocol, PublishedPort},
};

/// Checks the address and node ports that a service asks for, and fills in the others. `name` is the stored name, with its
/// project's prefix. The service keeps what its stored version has, and allocating the result again does not change it.
pub fn allocate(state: &ClusterState, name: &Name, mut spec: Vservice) -> Result<Vservice> {
    let before = state.records.get(Kind::Vservice, name).and_then(|record| Vservice::of(record));
    if spec.needs_address() {
        let kept = before.and_then(|before| before.address).filter(|own| spec.address.is_none_or(|asked| asked == *own));
        spec.address = Some(kept.map_or_else(|| free_address(state, spec.address), Ok)?);
    }
    spec.ports.iter_mut().for_each(|port| port.published = false);
    if spec.expose == Exposure::Cluster {
        return Ok(spec);
    }
    let mut pool = HostPorts::new(state, name, before.map(|before| before.ports.as_slice()).unwrap_or_default());
    pool.assign_node_ports(&mut spec.ports)?;
    if spec.expose == Exposure::Servers {
        for port in spec.ports.iter_mut().filter(|port| port.port != STORE_PORT) {
            port.published = port.node_port == Some(port.port) || pool.take(port.port, port.protocol);
        }
    }
    Ok(spec)
}

/// Returns why a service cannot have one of its ports on the servers, as the end of the sentence "the port is …".
pub fn port_obstacle(state: &ClusterState, name: &Name, port: &VservicePort) -> String {
    let wanted = PortRange::new(port.port, 1, port.protocol);
    if HostPorts::new(state, name, &[]).others.iter().any(|other| other.overlap(wanted).is_some()) {
        "published by another Service, container or web server".to_owned()
    } else if port.port == STORE_PORT || is_used_by_host(state, wanted) {
        "used by a program on a server".to_owned()
    } else {
        let reason = crate::network::port_ranges::obstacle(state, name.project(), wanted).map(|(_, reason)| reason.to_string());
        reason.unwrap_or_else(|| "not among the ports that the project may publish".to_owned())
    }
}

/// The servers' ports, as one service may take them.
struct HostPorts<'a> {
    state: &'a ClusterState,
    project: ProjectId,
    /// The ports of the service's stored version.
    before: &'a [VservicePort],
    /// The ports that other objects publish on any server.
    others: Vec<PortRange>,
    /// The ports that the service has taken so far.
    taken: Vec<PortRange>,
}

impl<'a> HostPorts<'a> {
    fn new(state: &'a ClusterState, name: &Name, before: &'a [VservicePort]) -> Self {
        let index = state.index();
        let mut others: Vec<_> = state.forwards.values().map(|forward| forward.route.ports()).collect();
        others.extend(claimants(state, &index).flat_map(|owner| &owner.template().publish).map(PublishedPort::host_ports));
        others.extend(Vservice::all(&state.records).filter(|(other, _)| *other != name).flat_map(|(_, spec)| spec.host_ports()));
        Self { state, project: name.project(), before, others, taken: Vec::new() }
    }

    /// Takes a port if it is available, and returns whether it was.
    fn take(&mut self, port: u16, protocol: Protocol) -> bool {
        let wanted = PortRange::new(port, 1, protocol);
        let is_own = self.before.iter().flat_map(VservicePort::host_ports).any(|own| own == wanted);
        let is_free = || {
            self.others.iter().all(|other| other.overlap(wanted).is_none())
                && allows_vservice(self.state, self.project, wanted)
                && !is_used_by_host(self.state, wanted)
        };
        let is_available = !self.taken.contains(&wanted) && (is_own || is_free());
        self.taken.extend(is_available.then_some(wanted));
        is_available
    }

    /// Assigns the requested node ports first, then the earlier ones, and then the lowest free ones.
    fn assign_node_ports(&mut self, ports: &mut [VservicePort]) -> Result<()> {
        for (asked, protocol) in ports.iter().filter_map(|port| Some((port.node_port?, port.protocol))) {
            if !self.take(asked, protocol) {
                let message = format!("node port {} is already allocated", protocol.format_port(asked));
                return Err(Error::conflict(message).hint("leave it out, and a free one is taken"));
            }
        }
        let is_only = self.before.len() == 1 && ports.len() == 1;
        for port in ports.iter_mut().filter(|port| port.node_port.is_none()) {
            let mut earlier = self.before.iter().filter(|old| old.protocol == port.protocol);
            let named = earlier.clone().find(|old| old.name == port.name && (is_only || !old.name.is_empty()));
            let kept = earlier.find(|old| old.port == port.port).or(named).and_then(|old| old.node_port);
            port.node_port = kept.filter(|kept| self.take(*kept, port.protocol));
        }
        for port in ports.iter_mut().filter(|port| port.node_port.is_none()) {
            // Users who name a node port mostly choose a low one, so those are allocated last.
            let mut candidates = NODE_PORTS.rev();
            let free = candidates.find(|candidate| self.take(*candidate, port.protocol));
            port.node_port = Some(free.ok_or_else(|| Error::conflict("no node port from 30000 to 32767 is left"))?);
        }
        Ok(())
    }
}
