//! Converts a service's networks, names and published ports.

use super::{
    Origin, ServiceSpec, given, invalid_choice,
    spec::{ContainerSpec, DnsConfig, NetworkAttachment, Port, host_line},
};
use crate::{identifier, network::Directory};
use api::{
    Error, Name, Result,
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
pub fn join(template: &mut PodTemplate, wanted: &[NetworkAttachment], origin: Origin) -> Result<()> {
    let before = std::mem::take(&mut template.attachments);
    let alias = |text: &String| if origin.is_api() { identifier::to_name("host", text) } else { Name::parse("alias", text) };
    template.network =
        if wanted.is_empty() || !template.publish.is_empty() { NetworkMode::Cluster } else { NetworkMode::Attached };
    for one in wanted {
        let (name, network) = match origin {
            Origin::Api(references) => references.networks.find(&one.target).map(|own| (&own.name, own.roost_name.clone()))?,
            Origin::Flags => (&one.target, Name::parse("network", &one.target)?),
        };
        match name.as_str() {
            "host" => template.network = NetworkMode::Host,
            "none" => template.network = NetworkMode::None,
            "bridge" => template.network = NetworkMode::Cluster,
            _ => template.attachments.push(Attachment {
                address: one.address.or(before.iter().find(|old| old.network == network).and_then(|old| old.address)),
                aliases: one.aliases.iter().map(alias).collect::<Result<_>>()?,
                network,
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
    spec.hosts = hosts.iter().map(host_line).collect();
    (spec.hostname, spec.dns) = (hostname.unwrap_or_default(), DnsConfig { servers, search, options });
}

pub fn set_naming(naming: &mut DnsOptions, spec: &ContainerSpec) -> Result<()> {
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
    template.publish.iter().copied().flat_map(PublishedPort::singles)
}

/// Returns a single port as a spec has it.
pub fn describe_port(port: PublishedPort, mode: &str) -> Port {
    let (protocol, mode) = (port.protocol.as_str().to_owned(), mode.to_owned());
    Port { name: String::new(), protocol, target: port.container, published: port.host, mode, address: port.address }
}

pub fn describe_ports(template: &PodTemplate) -> Vec<Port> {
    let mode = if template.publish_locally { "host" } else { "ingress" };
    single_ports(template).map(|port| describe_port(port, mode)).collect()
}

/// Sets the published ports. Docker's clients cannot name an address, so a port that stays keeps the one that it is limited to.
pub fn publish(template: &mut PodTemplate, ports: &[Port], origin: Origin) -> Result<()> {
    let mut all = Vec::new();
    for port in ports {
        let protocol = match (port.protocol.as_str(), port.mode.as_str()) {
            ("tcp", "ingress" | "host") => Protocol::Tcp,
            ("udp", "ingress" | "host") => Protocol::Udp,
            _ => return Err(Error::usage("a published port needs the protocol tcp or udp, and the mode ingress or host")),
        };
        let covers = |old: &&PublishedPort| port.published.checked_sub(old.host).is_some_and(|offset| offset < old.count);
        let kept = template.publish.iter().filter(covers).find(|old| old.protocol == protocol).and_then(|old| old.address);
        let address = if origin.is_api() { kept } else { port.address };
        all.push(PublishedPort { host: port.published, container: port.target, count: 1, protocol, address });
    }
    let sorted = BTreeSet::from_iter(all.iter().map(|port| (port.protocol, *port)));
    if sorted != single_ports(template).map(|port| (port.protocol, port)).collect() {
        template.publish =
            normalize_ports(if origin.is_api() { sorted.into_iter().map(|(_, port)| port).collect() } else { all });
    }
    // The flags cannot choose the mode, so the job keeps its own.
    if origin.is_api() {
        template.publish_locally = !ports.is_empty() && ports.iter().all(|port| port.mode == "host");
    }
    Ok(())
}
