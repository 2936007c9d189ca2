//! The ports and TLS that a new managed service gets by default, and the requests that are refused.

use crate::managed::sites::staging::{HTTP, HTTPS};
use api::{
    Error, Name, Result,
    resource::{
        Spec,
        db::TlsMode,
        lb::{Engine, Traffic},
    },
    view::SummaryLine,
};
use serde_json::Value;

/// Fills in what `body`, the request for a new service, omits. Returns the specs with fewer ports that are tried, in order, if a
/// default port is in use.
pub(super) fn complete(spec: &mut Spec, body: &Value) -> Result<Vec<Spec>> {
    let omits = |pointer: &str| body.pointer(pointer).is_none();
    match spec {
        Spec::Db(db) if omits("/tls/mode") => db.tls.mode = TlsMode::On,
        Spec::Lb(lb) if lb.engine == Engine::Nginx && lb.backends.is_empty() => {
            return Err(Error::usage("an nginx balancer needs a backend: add -b 10.0.4.10:80"));
        }
        Spec::Lb(lb) => {
            if omits("/port") {
                lb.port = HTTP.container;
            }
            if omits("/protocol") && lb.engine == Engine::L4 {
                lb.protocol = Traffic::Tcp;
            }
            // A balancer on a single server is reached at its own address, but an ACME CA must reach it from outside.
            if omits("/publish") && (lb.servers.len() != 1 || lb.acme.is_some()) {
                lb.publish_ports();
            }
        }
        Spec::Webserver(webserver) if omits("/publish") => {
            webserver.publish = vec![HTTP, HTTPS];
            // A floating IP is useless without the ports.
            let fewer = [vec![HTTPS], vec![HTTP], Vec::new()].into_iter().filter(|_| webserver.vip.is_none());
            let with_ports = |publish| {
                let mut other = webserver.clone();
                other.publish = publish;
                Spec::Webserver(other)
            };
            return Ok(fewer.map(with_ports).collect());
        }
        _ => {}
    }
    Ok(Vec::new())
}

/// Returns the warning for a web server that was created without all of its default ports.
pub(super) fn fewer_ports_warning(name: &Name, spec: &Spec, conflict: &Error) -> SummaryLine {
    let port = if let Spec::Webserver(webserver) = spec { webserver.publish.first() } else { None };
    let reached = port.map_or_else(|| "its own address only".to_owned(), |port| format!("port {}", port.host));
    SummaryLine::warning(format!("{}; {name} is reached at {reached}", conflict.message))
}

/// Publishes port 443 when a load balancer gets its first certificate, because it then redirects its clients there.
pub(super) fn publish_https(spec: &mut Spec, stored: &Spec) {
    if let (Spec::Lb(lb), Spec::Lb(stored)) = (spec, stored)
        && !stored.is_secure()
    {
        lb.publish_https();
    }
}

/// Refuses to replace the floating IP of a load balancer or web server, because its clients would lose the service.
pub(super) fn check_floating_ip(name: &Name, spec: &Spec, stored: &Spec) -> Result<()> {
    match spec.floating_ip().zip(stored.floating_ip()) {
        Some((new, old)) if new.address != old.address && !matches!(spec, Spec::Vip(_)) => {
            let error = Error::conflict(format!("{name} has the floating IP {} already", old.address));
            Err(error.hint(format!("remove it first: {} vip none", spec.kind().command("set", name))))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_certificate_publishes_the_port_for_https() {
        let balancer = |acme: Option<Value>| {
            let publish = [serde_json::json!({"host": 80, "container": 80})];
            Spec::Lb(api::json::from_value(serde_json::json!({"port": 80, "publish": publish, "acme": acme})).unwrap())
        };
        let (plain, secure) =
            (balancer(None), balancer(Some(serde_json::json!({"email": "admin@example.org", "url": "https://ca.example.org/"}))));
        for (stored, new, ports) in [(&plain, &secure, &[80, 443][..]), (&secure, &secure, &[80]), (&plain, &plain, &[80])] {
            let mut spec = new.clone();
            publish_https(&mut spec, stored);
            let Spec::Lb(lb) = spec else { unreachable!() };
            assert_eq!(lb.publish.iter().map(|port| port.host).collect::<Vec<_>>(), ports);
        }
    }

    #[test]
    fn a_floating_ip_can_be_added_kept_and_removed_but_not_replaced() {
        let [none, first, second] = [None, Some("192.0.2.1"), Some("192.0.2.2")].map(|address| {
            let vip = address.map(|address| serde_json::json!({"servers": ["s1", "s2"], "address": address}));
            Spec::Lb(api::json::from_value(serde_json::json!({"vip": vip})).unwrap())
        });
        for (stored, new, is_allowed) in
            [(&none, &first, true), (&first, &first, true), (&first, &none, true), (&first, &second, false)]
        {
            assert_eq!(check_floating_ip(&"front".parse().unwrap(), new, stored).is_ok(), is_allowed);
        }
    }
}
