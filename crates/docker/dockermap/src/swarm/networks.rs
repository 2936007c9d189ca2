//! Converts a service's networks, names and published ports.

use super::{
    ServiceSpec,
    container::refuse_template,
    given, invalid_choice,
    spec::{ContainerSpec, DnsConfig, NetworkAttachment, Port},
};
use crate::{identifier, network::Directory};
use api::{
    Error, Result,
    spec::{Attachment, DnsOptions, NetworkMode, PodTemplate, Protocol, PublishedPort, StackScope, normalize_ports},
};
use std::collections::BTreeSet;

/// The label by which `docker stack` finds its objects.
const STACK_LABEL: &str = "com.docker.stack.namespace";
/// The scope of the names of services outside stacks, and the start of the scope of each stack.
const SCOPE: &str = "swarm";

/// Whether the pod is in the default network for another reason than its published ports.
pub fn wants_default(template: &PodTemplate) -> bool {
    template.network == NetworkMode::Cluster && (template.attachments.is_empty() || template.publish.is_empty())
}

pub fn describe(template: &PodTemplate, directory: &Directory) -> Vec<NetworkAttachment> {
    let predefined = match template.network {
        NetworkMode::Host => Some("host"),
        NetworkMode::None => Some("none"),
        _ => (wants_default(template) && !template.attachments.is_empty()).then_some("bridge"),
    };
    let predefined = predefined.and_then(|name| directory.find(name).ok()).map(|network| (network, &[][..]));
    let joined =
        template.attachments.iter().filter_map(|one| Some((directory.by_roost_name(one.network.as_str())?, &*one.aliases)));
    let all = joined.chain(predefined).map(|(network, aliases)| NetworkAttachment {
        target: network.id.clone(),
        aliases: aliases.iter().map(ToString::to_string).collect(),
        ..NetworkAttachment::default()
    });
    all.collect()
}

/// Sets the pod's networks. A pod that publishes ports also joins the default network, as Swarm's tasks join `ingress`.
pub fn join(template: &mut PodTemplate, wanted: &[NetworkAttachment], directory: &Directory) -> Result<()> {
    let before = std::mem::take(&mut template.attachments);
    template.network =
        if wanted.is_empty() || !template.publish.is_empty() { NetworkMode::Cluster } else { NetworkMode::Attached };
    for one in wanted {
        let network = directory.find(&one.target)?;
        match network.name.as_str() {
            "host" => template.network = NetworkMode::Host,
            "none" => template.network = NetworkMode::None,
            "bridge" => template.network = NetworkMode::Cluster,
            _ => template.attachments.push(Attachment {
                network: network.roost_name.clone(),
                address: before.iter().find(|old| old.network == network.roost_name).and_then(|old| old.address),
                aliases: one.aliases.iter().map(|alias| identifier::to_name("host", alias)).collect::<Result<_>>()?,
            }),
        }
    }
    Ok(())
}

/// Gives the pod the names that are no DNS labels, such as `shop_db` and `tasks.db`. A pod in one of Roost's stacks keeps its own.
pub fn set_scope(template: &mut PodTemplate, spec: &ServiceSpec) -> Result<()> {
    if template.stack.as_ref().is_some_and(|scope| scope.name.as_str().split('-').next() != Some(SCOPE)) {
        return Ok(());
    }
    let stack = spec.labels.get(STACK_LABEL);
    let aliases = spec.task.networks.iter().flat_map(|one| &one.aliases).filter(|_| stack.is_some());
    let names = aliases.chain([&spec.name]).map(|name| name.to_lowercase()).flat_map(|name| [format!("tasks.{name}"), name]);
    let name = identifier::to_name("stack", &stack.map_or(SCOPE.to_owned(), |stack| format!("{SCOPE}-{stack}")))?;
    template.stack = Some(StackScope { name, names: BTreeSet::from_iter(names).into_iter().collect() });
    Ok(())
}

pub fn describe_naming(naming: &DnsOptions, spec: &mut ContainerSpec) {
    let DnsOptions { hostname, hosts, servers, search, options, aliases: _ } = naming.clone();
    let address = |own: Option<std::net::IpAddr>| own.map_or("host-gateway".to_owned(), |address| address.to_string());
    spec.hosts = hosts.iter().map(|entry| format!("{} {}", address(entry.address), entry.name)).collect();
    (spec.hostname, spec.dns) = (hostname.unwrap_or_default(), DnsConfig { servers, search, options });
}

pub fn set_naming(naming: &mut DnsOptions, spec: &ContainerSpec) -> Result<()> {
    refuse_template("the host name", &spec.hostname)?;
    let DnsConfig { servers, search, options } = spec.dns.clone();
    let mut hosts = Vec::new();
    for line in &spec.hosts {
        let (address, names) = line.split_once(' ').ok_or_else(|| invalid_choice("Hosts", line, "an address and names"))?;
        for name in names.split_whitespace() {
            hosts.push(format!("{name}={address}").parse()?);
        }
    }
    // Docker's client lists the entries of a Compose file's map in a random order.
    if hosts.len() != naming.hosts.len() || hosts.iter().any(|entry| !naming.hosts.contains(entry)) {
        naming.hosts = hosts;
    }
    (naming.hostname, naming.servers, naming.search, naming.options) = (given(&spec.hostname), servers, search, options);
    Ok(())
}

fn single_ports(template: &PodTemplate) -> impl Iterator<Item = PublishedPort> {
    let at = |range: &PublishedPort, offset| PublishedPort {
        host: if range.host == 0 { 0 } else { range.host.saturating_add(offset) },
        container: range.container.saturating_add(offset),
        count: 1,
        ..*range
    };
    template.publish.iter().flat_map(move |range| (0..range.count).map(move |offset| at(range, offset)))
}

pub fn describe_ports(template: &PodTemplate) -> Vec<Port> {
    let describe = |port: PublishedPort| Port {
        name: String::new(),
        protocol: port.protocol.as_str().to_owned(),
        target: port.container,
        published: port.host,
        mode: if template.publish_locally { "host" } else { "ingress" }.to_owned(),
    };
    single_ports(template).map(describe).collect()
}

/// Sets the published ports. A port that stays keeps the address that it is limited to.
pub fn publish(template: &mut PodTemplate, ports: &[Port]) -> Result<()> {
    let mut all = BTreeSet::new();
    for port in ports {
        let protocol = match (port.protocol.as_str(), port.mode.as_str()) {
            ("tcp", "ingress" | "host") => Protocol::Tcp,
            ("udp", "ingress" | "host") => Protocol::Udp,
            _ => return Err(Error::usage("a published port needs the protocol tcp or udp, and the mode ingress or host")),
        };
        let covers = |old: &&PublishedPort| port.published.checked_sub(old.host).is_some_and(|offset| offset < old.count);
        let address = template.publish.iter().filter(covers).find(|old| old.protocol == protocol).and_then(|old| old.address);
        all.insert((protocol, PublishedPort { host: port.published, container: port.target, count: 1, protocol, address }));
    }
    if all != single_ports(template).map(|port| (port.protocol, port)).collect() {
        template.publish = normalize_ports(all.into_iter().map(|(_, port)| port).collect());
    }
    template.publish_locally = !ports.is_empty() && ports.iter().all(|port| port.mode == "host");
    Ok(())
}
