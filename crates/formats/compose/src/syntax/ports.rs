//! The short syntax of ports: `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`, where both ports may be ranges.

use crate::{
    context::Context,
    yaml::{Node, Value},
};
use api::{
    Result,
    collections::Order as _,
    primitives::port::{Dialect, Mapping, PortError},
};

/// Rewrites the items of `ports`. A range of targets gives one item for each port.
pub fn expand(node: &mut Node, context: &mut Context) -> Result<()> {
    let Value::List(items) = &mut node.value else { return Ok(()) };
    for item in std::mem::take(items) {
        match item.scalar_text().as_deref().map(|text| Dialect::Docker.mapping(text).map_err(describe)) {
            Some(Ok(ports)) => {
                context.budget.add_ports(ports.container.len(), &item.at)?;
                items.extend(long_syntax(&ports, &item));
            }
            Some(Err(cause)) => {
                let error = item.at.error(cause).hint("the form is [[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL], as in 8080:80");
                super::keep_if_variable(&item, error, context)?;
                items.push(item);
            }
            None => items.push(item),
        }
    }
    Ok(())
}

const fn describe(error: PortError<'_>) -> &'static str {
    match error {
        PortError::Protocol(_) => "the protocol of a port must be tcp, udp or sctp",
        PortError::Address(_) => "the address of a port must be an IP address",
        PortError::Container(_) => "the container's port must be a number from 1 to 65535 or a rising range",
        PortError::Host(_) => "the published port must be a number up to 65535 or a rising range",
        PortError::Lengths(..) => "the published range and the container's range differ in length",
    }
}

fn long_syntax(ports: &Mapping<'_>, item: &Node) -> Vec<Node> {
    // Docker Compose orders the ports of a range as text, so that 100 comes before 99.
    let mut targets: Vec<u16> = ports.container.clone().collect();
    targets.order_by_key(u16::to_string);
    let port = |target: u16| {
        let mut entries =
            vec![("mode", "ingress".into()), ("target", Value::Int(target.into())), ("protocol", ports.protocol.into())];
        entries.extend(ports.address.map(|address| ("host_ip", address.into())));
        entries.extend(published(ports, target).map(|published| ("published", Value::Text(published))));
        Node::mapping(entries, &item.at)
    };
    targets.into_iter().map(port).collect()
}

fn published(ports: &Mapping<'_>, target: u16) -> Option<String> {
    let published = ports.host.as_ref()?;
    if published.len() == ports.container.len() {
        return Some((published.start() + (target - ports.container.start())).to_string());
    }
    Some(format!("{}-{}", published.start(), published.end()))
}
