//! Records which container or job has published which ports.

use api::spec::{PodTemplate, PortRange, Protocol};
use std::collections::BTreeMap;

/// Published ports with the names of their owners. Single ports are indexed because there are many of them, whereas port ranges
/// are few.
#[derive(Default)]
pub(super) struct PortOwners {
    singles: BTreeMap<(Protocol, u16), String>,
    ranges: Vec<(PortRange, String)>,
}

impl PortOwners {
    pub fn add(&mut self, owner: &str, template: &PodTemplate) {
        for ports in template.publish.iter().map(api::spec::PublishedPort::host_ports) {
            if ports.is_single() {
                self.singles.insert((ports.protocol, ports.first), owner.to_owned());
            } else {
                self.ranges.push((ports, owner.to_owned()));
            }
        }
    }

    /// Returns the owner of any one of these ports.
    pub fn find(&self, ports: PortRange) -> Option<&str> {
        let single = self.singles.range((ports.protocol, ports.first)..=(ports.protocol, ports.last)).next();
        let range = || self.ranges.iter().find(|(other, _)| other.overlap(ports).is_some()).map(|(_, owner)| owner);
        single.map(|(_, owner)| owner).or_else(range).map(String::as_str)
    }
}
