//! Finds stored objects that an earlier release of the same format cannot decode, or would run without their data.

use api::{
    ClusterState, Error, Result,
    cluster::upgrade::Binary,
    resource::{Kind, Spec},
    spec::{PodTemplate, PublishedPort},
    volume::{Driver, unprotected::linked_file},
};
use std::collections::BTreeSet;

/// The most objects that an error names.
const MAX_NAMED: usize = 10;

/// Fails if a stored object has a kind or setting that the binary's version is known to reject.
pub fn check_objects(binary: &Binary, state: &ClusterState) -> Result<()> {
    let mut found = match binary.facts.version.as_str() {
        "0.1.0" => [added_in_0_2(state), added_in_0_3(state)].concat(),
        "0.2.0" => added_in_0_3(state),
        _ => Vec::new(),
    };
    if found.is_empty() {
        return Ok(());
    }
    if found.len() > MAX_NAMED {
        let rest = found.split_off(MAX_NAMED).len();
        found.push(format!("and {rest} more"));
    }
    Err(Error::conflict(format!("{binary} cannot read these objects: {}", found.join(", ")))
        .hint("delete them or remove the settings in brackets, and repeat the command"))
}

/// Names the workloads that keep a single file in a volume. Release 0.2.0 does not link the file, so they would start without it.
fn added_in_0_3(state: &ClusterState) -> Vec<String> {
    let has_link = |template: &PodTemplate| {
        template.containers.iter().flat_map(|one| &one.mounts).any(|mount| linked_file(&mount.target).is_some())
    };
    let jobs = state.jobs.values().filter(|job| has_link(&job.template)).map(|job| ("job", &job.name));
    let containers = state.containers.values().filter(|one| has_link(&one.template)).map(|one| ("container", &one.name));
    let linked = jobs.chain(containers).map(|(kind, name)| format!("{kind} {name} (volume of a single file)"));
    linked.chain(site_options(state)).chain(providers_and_ipv6(state)).chain(ipv6_settings(state)).collect()
}

/// Names the web servers and sites with settings that release 0.2.0 cannot decode.
fn site_options(state: &ClusterState) -> Vec<String> {
    let mut found = Vec::new();
    for record in state.records.of_kind(Kind::Webserver) {
        let Spec::Webserver(own) = &record.spec else { continue };
        found.extend((!own.proxy_protocol_from.is_empty()).then(|| format!("webserver {} (PROXY protocol)", record.name)));
        for (host, site) in &own.sites {
            let texts = site.all_visitors().flat_map(|options| options.texts());
            let names: BTreeSet<&str> = texts.filter_map(|(name, text)| text.map(|_| name)).collect();
            if !names.is_empty() || !site.path_visitors.is_empty() || !site.ingress_visitors.is_empty() {
                found.push(format!("site {host} ({})", Vec::from_iter(names).join(" ")));
            }
        }
    }
    found
}

/// Names the floating IPs and ACME settings that release 0.2.0 cannot decode.
fn providers_and_ipv6(state: &ClusterState) -> Vec<String> {
    let records = state.records.without_manifests().filter_map(|record| {
        let has_dns_provider =
            record.spec.frontends().iter().filter_map(|front| front.acme).any(|acme| acme.dns_provider.is_some());
        let setting = match record.spec.floating_ip() {
            Some(vip) if vip.provider.is_some() => "floating IP with a provider",
            Some(vip) if vip.address.is_ipv6() => "floating IPv6 address",
            _ if has_dns_provider => "provider for ACME's DNS challenge",
            _ => return None,
        };
        Some(format!("{} {} ({setting})", record.spec.kind().as_str(), record.name))
    });
    records.collect()
}

/// Names the settings for public IPv6. Release 0.2.0 would leave the servers' IPv6 relays running with their last ports, and does
/// not forward a port that is published at 0.0.0.0.
fn ipv6_settings(state: &ClusterState) -> Vec<String> {
    let is_limited = |ports: &[PublishedPort]| ports.iter().any(|port| port.address.is_some_and(|own| own.is_unspecified()));
    let jobs = state.jobs.values().filter(|job| is_limited(&job.template.publish)).map(|job| ("job", &job.name));
    let containers =
        state.containers.values().filter(|one| is_limited(&one.template.publish)).map(|one| ("container", &one.name));
    let cluster = state.cluster.iter().filter(|own| own.public_ipv6).map(|own| format!("cluster {} (public IPv6)", own.name));
    cluster.chain(jobs.chain(containers).map(|(kind, name)| format!("{kind} {name} (port at 0.0.0.0)"))).collect()
}

/// Names the objects that release 972971a0 cannot decode. It is the only release of this format that calls itself 0.1.0.
fn added_in_0_2(state: &ClusterState) -> Vec<String> {
    let records = state.records.without_manifests().filter_map(|record| {
        let setting = match &record.spec {
            Spec::Channel(_) => "",
            Spec::Network(network) if network.internal => " (internal)",
            Spec::Autoscaler(rule) if rule.down_pace.is_some() => " (policy for scaling down)",
            Spec::Vservice(service) if !service.endpoints.is_empty() => " (listed endpoints)",
            Spec::Vservice(service) if service.local_in_cluster || service.local_on_servers => " (local traffic policy)",
            _ => return None,
        };
        Some(format!("{} {}{setting}", record.spec.kind().as_str(), record.name))
    });
    let external = state.volumes.values().filter(|volume| volume.storage.driver == Driver::External);
    // The plan of a job that waits for a tainted server stores the taint as its reason.
    let tainted = state.servers.values().filter(|server| !server.taints.is_empty());
    records
        .chain(external.map(|volume| format!("volume {}", volume.name)))
        .chain(tainted.map(|server| format!("server {} (taints)", server.name)))
        .collect()
}
