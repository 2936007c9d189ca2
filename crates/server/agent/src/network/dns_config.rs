//! Computes a pod's host name, `/etc/hosts` entries and `/etc/resolv.conf`. It does no I/O.

use crate::network::dataplane;
use model::{
    assignment::NetworkAssignment,
    spec::{DnsOptions, NetworkMode, PodTemplate},
};
use std::net::{IpAddr, Ipv4Addr};

/// The default resolv.conf(5) options. Cluster names resolve without their domain, and the timeout is short because the DNS
/// server is on the same machine.
const DEFAULT_OPTIONS: [&str; 3] = ["ndots:1", "timeout:2", "attempts:3"];

/// Returns the address at which a pod is reached from its own server: the pod's address, or the server's if the pod has none.
pub fn address(template: &PodTemplate, own: Ipv4Addr, network: &NetworkAssignment) -> Ipv4Addr {
    match (template.network, network.underlay) {
        (NetworkMode::Cluster | NetworkMode::Attached, _) => own,
        (NetworkMode::Host, IpAddr::V4(address)) => address,
        (NetworkMode::Host, IpAddr::V6(_)) | (NetworkMode::None, _) => Ipv4Addr::LOCALHOST,
    }
}

/// Returns a pod's host name. A configured name wins. Otherwise it is the server's name if the pod shares the host's network or
/// UTS namespace, and else the pod's name in the cluster.
pub fn hostname(template: &PodTemplate, own: &str, server: &str) -> String {
    let servers = template.shared.uts || template.network == NetworkMode::Host;
    match &template.naming.hostname {
        Some(asked) => asked.clone(),
        None if servers => server.to_owned(),
        None => own.to_owned(),
    }
}

/// Returns the `/etc/hosts` entry with the fully qualified name of a pod that has a subdomain.
pub fn qualified_host(
    template: &PodTemplate,
    host: &str,
    own: Ipv4Addr,
    network: &NetworkAssignment,
) -> Option<(String, IpAddr)> {
    let subdomain = template.instance_name.as_ref()?.subdomain.as_ref()?;
    let name = format!("{host}.{subdomain}.{}", template.naming.search.first().unwrap_or(&network.domain));
    Some((name.trim_end_matches('.').to_owned(), address(template, own, network).into()))
}

/// Returns the extra entries for a pod's `/etc/hosts`. An entry without an address points to the server.
pub fn hosts(template: &PodTemplate, network: &NetworkAssignment) -> Vec<(String, IpAddr)> {
    let server = match template.network {
        NetworkMode::Cluster | NetworkMode::Attached => IpAddr::V4(dataplane::gateway(network.subnet)),
        NetworkMode::Host | NetworkMode::None => IpAddr::V4(Ipv4Addr::LOCALHOST),
    };
    template.naming.hosts.iter().map(|host| (host.name.clone(), host.address.unwrap_or(server))).collect()
}

/// Renders a pod's resolv.conf(5). It uses the cluster's DNS server and domain, unless `naming` overrides them.
pub fn resolv_conf(naming: &DnsOptions, network: &NetworkAssignment) -> String {
    let own = [IpAddr::V4(dataplane::gateway(network.subnet))];
    let servers = if naming.servers.is_empty() { &own[..] } else { &naming.servers };
    let mut lines: Vec<String> = servers.iter().map(|server| format!("nameserver {server}\n")).collect();
    match naming.search.as_slice() {
        [] => lines.push(format!("search {}\n", network.domain)),
        // As in Docker, `.` means no search domains.
        [only] if only == "." => {}
        search => lines.push(format!("search {}\n", search.join(" "))),
    }
    let key = |option: &str| option.split(':').next().unwrap_or_default().to_owned();
    let ours = DEFAULT_OPTIONS.into_iter().filter(|ours| !naming.options.iter().any(|asked| key(asked) == key(ours)));
    let options: Vec<&str> = ours.chain(naming.options.iter().map(String::as_str)).collect();
    lines.push(format!("options {}\n", options.join(" ")));
    lines.concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing;

    fn network() -> NetworkAssignment {
        testing::assignment(1).network
    }

    #[test]
    fn resolv_conf_defaults_to_the_cluster_dns_and_honours_overrides() {
        let naming = |servers: &[&str], search: &str, options: &str| DnsOptions {
            servers: servers.iter().map(|server| server.parse().unwrap()).collect(),
            search: search.split_whitespace().map(str::to_owned).collect(),
            options: options.split_whitespace().map(str::to_owned).collect(),
            ..DnsOptions::default()
        };
        let text = |naming| resolv_conf(&naming, &network()).replace('\n', "; ");
        assert_eq!(text(naming(&[], "", "")), "nameserver 10.70.1.1; search internal; options ndots:1 timeout:2 attempts:3; ");
        assert_eq!(
            text(naming(&["9.9.9.9", "2620:fe::fe"], "a.example b.example", "ndots:5 rotate")),
            "nameserver 9.9.9.9; nameserver 2620:fe::fe; search a.example b.example; options timeout:2 attempts:3 ndots:5 rotate; "
        );
        assert_eq!(text(naming(&[], ".", "")), "nameserver 10.70.1.1; options ndots:1 timeout:2 attempts:3; ");
    }

    #[test]
    fn names_and_addresses_follow_the_network() {
        let (network, pod) = (network(), testing::pod("web/1", 5));
        let told = |mode, naming: &str| {
            let template = PodTemplate { network: mode, naming: model::json::from_str(naming).unwrap(), ..testing::template() };
            let hosts: Vec<String> = hosts(&template, &network).iter().map(|(name, at)| format!("{name}={at}")).collect();
            format!(
                "{} {} {}",
                hostname(&template, &pod.hostname, "machine"),
                address(&template, pod.address, &network),
                hosts.join(",")
            )
        };
        let hosts = r#"{"hosts": [{"name": "db", "address": "10.0.0.7"}, {"name": "up", "address": null}]}"#;
        assert_eq!(told(NetworkMode::Cluster, hosts), "web-1 10.70.1.5 db=10.0.0.7,up=10.70.1.1");
        assert_eq!(told(NetworkMode::Host, hosts), "machine 192.0.2.1 db=10.0.0.7,up=127.0.0.1");
        assert_eq!(told(NetworkMode::None, "{}"), "web-1 127.0.0.1 ");
        assert_eq!(told(NetworkMode::Host, r#"{"hostname": "own.example"}"#), "own.example 192.0.2.1 ");
    }
}
