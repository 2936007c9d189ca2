//! Translates the published ports of a pod.

use crate::{
    Position,
    model::Port,
    translate::{Entry, report::Report},
};
use api::{
    Result,
    primitives::port::range,
    spec::{NetworkMode, PodTemplate, Protocol, PublishedPort, normalize_ports},
};
use std::{collections::BTreeSet, net::IpAddr};

/// Sets a pod's ports. They are published on every server, which needs an address in the cluster's default network.
pub(super) fn publish(members: &[Entry], template: &mut PodTemplate, report: &mut Report) {
    let mut all = BTreeSet::new();
    for entry in members {
        for (index, port) in entry.service.ports.iter().enumerate() {
            let at = entry.item("ports", index);
            match template.network {
                NetworkMode::Host | NetworkMode::None => {
                    report.note(at, "ports have no effect in the network modes host and none");
                    continue;
                }
                NetworkMode::Attached => {
                    report.note(at, "a service that publishes a port also joins the cluster's default network");
                    template.network = NetworkMode::Cluster;
                }
                NetworkMode::Cluster => {}
            }
            let translated = translate(port, at, report);
            all.extend(report.check(translated).flatten().map(|port| (port.protocol, port.address, port)));
        }
    }
    template.publish = normalize_ports(all.into_iter().map(|(.., port)| port).collect());
}

fn translate(port: &Port, at: &Position, report: &mut Report) -> Result<Option<PublishedPort>> {
    let protocol = match port.protocol.to_ascii_lowercase().as_str() {
        "" | "tcp" => Protocol::Tcp,
        "udp" => Protocol::Udp,
        _ => return Err(at.error("only TCP and UDP ports can be published")),
    };
    let address = match port.host_ip.parse() {
        Ok(IpAddr::V4(address)) => Some(address),
        Ok(IpAddr::V6(address)) if address.is_unspecified() => None,
        Ok(IpAddr::V6(_)) => {
            report.note(at, "this port has no effect: it names a single IPv6 address, and only [::] is supported");
            return Ok(None);
        }
        Err(_) => None,
    };
    let host = match port.published.as_str() {
        "" => 0,
        text => *range(text).ok_or_else(|| at.error("published must be a port or a range of ports"))?.start(),
    };
    if port.published.contains('-') {
        report.note(at, "the first port of the range is published, and it leads to all replicas");
    }
    Ok(Some(PublishedPort { host, container: port.target, count: 1, protocol, address }))
}
