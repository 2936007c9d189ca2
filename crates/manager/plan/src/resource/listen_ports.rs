//! Checks that each published port of a managed service maps to a port that its program listens on.

use api::{
    Error, Name, Result,
    resource::{
        Spec,
        lb::{STATISTICS_PORT, Traffic},
    },
    spec::{Protocol, PublishedPort},
};

/// Returns a managed service's published ports, and the TCP ports that its program listens on, the main one first. Port 443 is
/// included even before there is a certificate.
fn service_ports(spec: &Spec) -> Option<(&[PublishedPort], Vec<u16>)> {
    Some(match spec {
        Spec::Lb(lb) if lb.protocol == Traffic::Http => (&lb.publish, vec![lb.port, 443, STATISTICS_PORT]),
        Spec::Lb(lb) => (&lb.publish, vec![lb.port, STATISTICS_PORT]),
        Spec::Webserver(own) => (&own.publish, vec![80, 443, STATISTICS_PORT]),
        Spec::Db(db) => (&db.publish, vec![db.engine.port()]),
        _ => return None,
    })
}

/// Rejects a newly published port that the service's program does not listen on. A port that was accepted earlier does not block
/// other changes.
pub fn check(name: &Name, spec: &Spec, before: Option<&Spec>) -> Result<()> {
    let Some((published, open)) = service_ports(spec) else { return Ok(()) };
    let known = before.and_then(service_ports).map(|(published, _)| published).unwrap_or_default();
    if let Some(range) = published.iter().find(|port| port.count != 1) {
        return Err(Error::usage(format!(
            "{name} listens on single ports, not on the range {}: publish each port",
            range.container_ports()
        )));
    }
    let is_dead = |port: &&PublishedPort| port.protocol != Protocol::Tcp || !open.contains(&port.container);
    let Some(dead) = published.iter().filter(is_dead).find(|port| !known.contains(port)) else { return Ok(()) };
    let udp = if dead.protocol == Protocol::Tcp { "" } else { "/udp" };
    Err(Error::usage(format!("nothing listens at port {}{udp} of {name}: publish {}:{}", dead.container, dead.host, open[0])))
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::resource::Lb;

    #[test]
    fn a_newly_published_port_must_map_to_a_listening_port() {
        let name = "lb".parse().unwrap();
        let lb = |traffic, container, protocol| {
            let publish = vec![PublishedPort { host: 8006, container, count: 1, protocol, address: None }];
            Spec::from(Lb { port: 81, protocol: traffic, publish, ..Lb::default() })
        };
        for port in [81, 443, STATISTICS_PORT] {
            check(&name, &lb(Traffic::Http, port, Protocol::Tcp), None).unwrap();
        }
        for (dead, port) in [
            (lb(Traffic::Http, 8006, Protocol::Tcp), "8006"),
            (lb(Traffic::Tcp, 443, Protocol::Tcp), "443"),
            (lb(Traffic::Http, 81, Protocol::Udp), "81/udp"),
        ] {
            let said = check(&name, &dead, None).unwrap_err().message;
            assert_eq!(said, format!("nothing listens at port {port} of lb: publish 8006:81"));
            check(&name, &dead, Some(&dead)).unwrap();
        }
    }
}
