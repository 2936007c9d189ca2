//! Rules for Services, Ingresses and NetworkPolicies.

use std::collections::BTreeSet;

use ipnet::IpNet;

use super::field::Field;
use super::metadata;
use super::syntax::{ADDRESS, CIDR, DNS_LABEL, HOST, SERVICE_NAME, SUBDOMAIN};

pub(super) fn service(spec: &Field) {
    let service_type = spec.at("type");
    service_type.one_of("ClusterIP ExternalName LoadBalancer NodePort");
    if service_type.text() == "ExternalName" {
        let name = spec.at("externalName");
        name.required().invalid_if(name.is_set() && !(SUBDOMAIN.accepts)(name.text().trim_end_matches('.')), SUBDOMAIN.rule);
        for field in spec.present("clusterIP ipFamilies ipFamilyPolicy") {
            field.only_if(false, "may not be set for ExternalName services");
        }
    } else if spec.value["clusterIP"] == "None" {
        spec.at("clusterIPs").item(0).invalid_if(service_type.text() != "ClusterIP", "may be None only when `type` is ClusterIP");
    } else {
        spec.at("clusterIP").follows(ADDRESS);
        spec.at("ports").required();
    }
    spec.at("clusterIPs").invalid_if(spec.value["clusterIPs"][0] != spec.value["clusterIP"], "must start with `clusterIP`");
    service_ports(spec);
    metadata::labels(&spec.at("selector"));
    spec.at("sessionAffinity").one_of("ClientIP None");
    spec.at("sessionAffinityConfig.clientIP.timeoutSeconds").between(1, 86_400);
    spec.at("ipFamilyPolicy").one_of("PreferDualStack RequireDualStack SingleStack");
    spec.at("internalTrafficPolicy").one_of("Cluster Local");
    let is_external = service_type.is_among("LoadBalancer NodePort") || spec.at("externalIPs").is_set();
    spec.at("externalTrafficPolicy")
        .only_if(is_external, "may only be set for externally accessible services")
        .one_of("Cluster Local");
    spec.list("ipFamilies").for_each(|family| family.one_of("IPv4 IPv6"));
    spec.list("externalIPs").for_each(|address| address.follows(ADDRESS));
    spec.list("loadBalancerSourceRanges").for_each(|range| range.follows(CIDR));
    for field in spec.present("loadBalancerSourceRanges loadBalancerClass allocateLoadBalancerNodePorts") {
        field.only_if(service_type.text() == "LoadBalancer", "may only be used when `type` is LoadBalancer");
    }
}

fn service_ports(spec: &Field) {
    let (mut names, mut ports, mut node_ports) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    let has_several = spec.at("ports").item(1).is_set();
    for port in spec.list("ports") {
        let (name, protocol) = (port.at("name"), port.at("protocol").text());
        name.missing_if(has_several && name.is_empty(), "each of several ports needs a name");
        name.unique(&mut names).follows(DNS_LABEL);
        port.at("port").required().port();
        port.at("targetPort").port();
        port.protocol();
        port.duplicate_if(!ports.insert((protocol, port.at("port").number())));
        if let Some(node) = port.get("nodePort") {
            node.only_if(spec.value["type"] != "ClusterIP", "may not be used when `type` is ClusterIP").between(30_000, 32_767);
            node.duplicate_if(!node_ports.insert((protocol, node.number())));
        }
    }
}

pub(super) fn ingress(spec: &Field) {
    spec.invalid_if(spec.present("defaultBackend rules").is_empty(), "either `defaultBackend` or `rules` must be specified");
    spec.at("ingressClassName").follows(SUBDOMAIN);
    spec.present("defaultBackend").iter().for_each(backend);
    for rule in spec.list("rules") {
        rule.at("host").follows(HOST);
        if let Some(http) = rule.get("http") {
            http.at("paths").required();
            http.list("paths").for_each(|entry| route(&entry));
        }
    }
    for tls in spec.list("tls") {
        tls.list("hosts").for_each(|host| host.follows(HOST));
        tls.at("secretName").follows(SUBDOMAIN);
    }
}

fn route(route: &Field) {
    route.at("pathType").required().one_of("Exact ImplementationSpecific Prefix");
    let (path, is_literal) = (route.at("path"), route.at("pathType").is_among("Exact Prefix"));
    let text = path.text();
    path.invalid_if((is_literal || path.is_set()) && !text.starts_with('/'), "must be an absolute path");
    let is_ambiguous = ["//", "%2f", "%2F"].into_iter().any(|part| text.contains(part))
        || text.split('/').any(|part| matches!(part, "." | ".."));
    path.invalid_if(is_literal && is_ambiguous, "must not contain '//' or '%2F', or the segments '.' or '..'");
    backend(&route.at("backend"));
}

fn backend(backend: &Field) {
    backend.exactly_one("service resource");
    let Some(service) = backend.get("service") else { return };
    service.at("name").required().follows(SERVICE_NAME);
    let ports = service.present("port.name port.number");
    backend.missing_if(ports.is_empty(), "port name or number is required");
    backend.invalid_if(ports.len() > 1, "cannot set both port name and port number");
    ports.iter().for_each(Field::port);
}

pub(super) fn ingress_class(spec: &Field) {
    let controller = spec.at("controller");
    let has_domain =
        controller.text().split_once('/').is_some_and(|(domain, path)| (SUBDOMAIN.accepts)(domain) && !path.is_empty());
    controller.required().invalid_if(!has_domain, "must be a domain and a path, such as example.org/web");
}

pub(super) fn policy(spec: &Field) {
    metadata::selector(&spec.at("podSelector"));
    spec.list("policyTypes").for_each(|direction| direction.required().one_of("Egress Ingress"));
    for rule in spec.list("ingress").chain(spec.list("egress")) {
        for port in rule.list("ports") {
            port.protocol();
            port.at("port").port();
            let first = port.at("port").number();
            port.at("endPort").only_if(first > 0, "needs a numeric `port`").between(first, 65_535);
        }
        rule.list("from").chain(rule.list("to")).for_each(|entry| peer(&entry));
    }
}

fn peer(peer: &Field) {
    let selectors = peer.present("podSelector namespaceSelector");
    selectors.iter().for_each(metadata::selector);
    peer.missing_if(peer.is_empty(), "must specify a peer");
    let Some(block) = peer.get("ipBlock") else { return };
    peer.only_if(selectors.is_empty(), "may not specify both ipBlock and another peer");
    block.at("cidr").required().follows(CIDR);
    let Ok(range) = block.at("cidr").text().parse::<IpNet>() else { return };
    for exception in block.list("except") {
        let is_inside =
            exception.text().parse::<IpNet>().is_ok_and(|part| range.contains(&part) && part.prefix_len() > range.prefix_len());
        exception.invalid_if(!is_inside, "must be a strict subset of `cidr`");
    }
}
