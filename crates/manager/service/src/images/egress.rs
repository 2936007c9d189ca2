//! Decides which addresses a server may contact when it makes registry requests for a caller.

use admit::{Actor, Verb};
use api::{
    image::registry::{egress::EgressLimits, external::parse_address},
    path::REGISTRY_PORT,
    project::ProjectId,
    resource::{Kind, Spec},
};
use cluster::CachedState;
use ipnet::IpNet;

/// The unspecified, loopback and link-local addresses. A connection to an unspecified address goes to loopback.
const LOCAL_RANGES: [&str; 5] = ["0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "::/127", "fe80::/10"];

/// Whether work for `actor` in `project` is kept from internal addresses, once the cluster has several projects.
pub fn is_confined(actor: &Actor, project: ProjectId) -> bool {
    !project.is_default() || actor.may(Verb::Root).is_err()
}

/// Returns the limits for the requests of `actor` in its own project.
pub fn limits_for(cached: &CachedState, actor: &Actor) -> EgressLimits {
    limits(cached, is_confined(actor, actor.scope.project()))
}

/// Denies confined work the server's local addresses and the cluster's networks, which include the virtual addresses. The
/// built-in registry and the hosts in the registry settings, which only administrators change, are exempt.
pub fn limits(cached: &CachedState, confined: bool) -> EgressLimits {
    if !confined || !cached.state.projects.has_others() {
        return EgressLimits::default();
    }
    let mut denied: Vec<IpNet> = LOCAL_RANGES.iter().filter_map(|range| range.parse().ok()).collect();
    if let Some(cluster) = &cached.state.cluster {
        denied.push(IpNet::V4(cluster.range));
        denied.extend(cluster.ipv6.map(|prefix| IpNet::V6(prefix.0)));
    }
    for record in cached.state.records.of_kind(Kind::Network) {
        let Spec::Network(network) = &record.spec else { continue };
        // The subnet of a LAN also has the servers and other machines.
        denied.extend(network.lan.as_ref().map_or(network.subnet, |lan| lan.ip_range).map(IpNet::V4));
        denied.extend(network.subnet6.map(|prefix| IpNet::V6(prefix.0)));
    }
    let configured = cached.registry.outside.iter().flat_map(|(name, way)| way.mirrors.iter().chain([name]));
    let hosts = configured.filter_map(|address| parse_address(address).ok()).map(|(host, _)| host.to_owned());
    let built_in = ["127.0.0.1", "localhost"].map(|host| format!("{host}:{REGISTRY_PORT}"));
    EgressLimits { denied, exempt: hosts.chain(built_in).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{cluster::access::Role, user::ProjectRole};

    #[tokio::test(start_paused = true)]
    async fn a_deployer_is_limited_once_a_project_exists() {
        let services = crate::Services::sample().await;
        let mut deployer = Actor::ROOT;
        deployer.role = Role::Project(ProjectRole::Deployer);
        assert!(limits_for(&services.cluster.cached(), &deployer).is_unlimited());
        let project = serde_json::json!({"name": "shop", "id": 1, "created": 1});
        services.cluster.transact(&Actor::ROOT, false, |txn| txn.put_at("project/shop", &project)).await.unwrap();
        let mut cached = services.cluster.cached();
        cached.registry.outside.entry("docker.io".to_owned()).or_default().mirrors.push("http://10.0.0.9:5000/".to_owned());
        assert!(limits_for(&cached, &Actor::ROOT).is_unlimited());
        assert!(is_confined(&Actor::ROOT, ProjectId::from_random([0, 0, 1])));

        let egress = limits_for(&cached, &deployer);
        let inside = cached.state.cluster.as_ref().unwrap().range.network().to_string();
        for address in [inside.as_str(), "0.0.0.0", "127.3.2.1", "::ffff:127.0.0.1", "169.254.1.1", "::", "::1", "fe80::1"] {
            assert!(egress.denies(address.parse().unwrap()), "{address}");
        }
        assert!(!egress.denies("192.0.2.1".parse().unwrap()));
        assert_eq!(egress.exempt, ["10.0.0.9:5000", "docker.io", "127.0.0.1:7445", "localhost:7445"]);
    }
}
