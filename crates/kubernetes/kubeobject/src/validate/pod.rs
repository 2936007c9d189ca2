//! Rules for the spec of a pod: its volumes, network and placement.

use std::collections::BTreeSet;

use super::field::Field;
use super::syntax::{ADDRESS, DESCENDING_PATH, DNS_LABEL, QUALIFIED_NAME, RELATIVE_PATH, SUBDOMAIN};
use super::{container, metadata};

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// Checks a pod's spec. `claims` are the names of the volumes that a StatefulSet adds.
pub(super) fn check(spec: &Field, claims: &[&str]) {
    let mut names = BTreeSet::new();
    for entry in spec.list("volumes") {
        entry.at("name").required().unique(&mut names).follows(DNS_LABEL);
        volume(&entry);
    }
    containers(spec, &names.into_iter().chain(claims.iter().copied()).collect());
    container::security(&spec.at("securityContext"));
    spec.at("restartPolicy").one_of("Always OnFailure Never");
    spec.at("activeDeadlineSeconds").between(1, i32::MAX.into());
    for name in spec.present("serviceAccountName nodeName priorityClassName runtimeClassName") {
        name.follows(SUBDOMAIN);
    }
    name_resolution(spec);
    placement(spec);
    affinity(&spec.at("affinity"));
}

fn containers(spec: &Field, volumes: &BTreeSet<&str>) {
    spec.at("containers").required();
    spec.at("ephemeralContainers").only_if(false, "cannot be set in a manifest");
    let (mut names, mut host_ports) = (BTreeSet::new(), BTreeSet::new());
    for entry in spec.list("containers").chain(spec.list("initContainers")) {
        entry.at("name").required().unique(&mut names).follows(DNS_LABEL);
        container::check(&entry, volumes);
    }
    spec.list("initContainers").for_each(|entry| container::init(&entry));
    for port in spec.list("containers").flat_map(|entry| entry.list("ports")) {
        let Some(host) = port.get("hostPort") else { continue };
        host.duplicate_if(!host_ports.insert((host.number(), port.at("protocol").text(), port.at("hostIP").text())));
        let differs = host.number() != port.at("containerPort").number();
        host.invalid_if(differs && spec.value["hostNetwork"] == true, "must match `containerPort` when `hostNetwork` is true");
    }
}

fn volume(volume: &Field) {
    for source in volume.keys().into_iter().filter(|key| *key != "name").skip(1) {
        volume.at(source).only_if(false, "may not specify more than 1 volume type");
    }
    for (source, key) in
        [("configMap", "name"), ("secret", "secretName"), ("persistentVolumeClaim", "claimName"), ("hostPath", "path")]
    {
        if let Some(source) = volume.get(source) {
            source.at(key).required();
        }
    }
    volume.at("hostPath.path").follows(DESCENDING_PATH);
    volume.at("hostPath.type").one_of("BlockDevice CharDevice Directory DirectoryOrCreate File FileOrCreate Socket");
    volume.at("projected.defaultMode").between(0, 0o777);
    files(volume);
    volume.list("projected.sources").for_each(|source| files(&source));
}

/// Checks the files that a volume or a projected source contains.
fn files(parent: &Field) {
    for source in parent.present("configMap secret downwardAPI") {
        source.at("defaultMode").between(0, 0o777);
        for item in source.list("items") {
            let path = item.at("path");
            path.required().follows(RELATIVE_PATH);
            path.invalid_if(path.text().starts_with(".."), "must not start with '..'");
            item.at("mode").between(0, 0o777);
        }
    }
    for item in parent.list("configMap.items").chain(parent.list("secret.items")) {
        item.at("key").required();
    }
    for item in parent.list("downwardAPI.items") {
        item.exactly_one("fieldRef resourceFieldRef");
        container::downward(&item, "metadata.name metadata.namespace metadata.uid metadata.labels metadata.annotations");
    }
}

fn name_resolution(spec: &Field) {
    spec.present("hostname subdomain").iter().for_each(|name| name.follows(DNS_LABEL));
    spec.at("dnsPolicy").one_of("ClusterFirstWithHostNet ClusterFirst Default None");
    let servers = spec.at("dnsConfig.nameservers");
    servers.missing_if(spec.value["dnsPolicy"] == "None" && servers.is_empty(), "the `dnsPolicy` None needs a name server");
    servers.invalid_if(servers.item(3).is_set(), "must not have more than 3 name servers");
    spec.list("dnsConfig.nameservers").for_each(|server| server.follows(ADDRESS));
    for alias in spec.list("hostAliases") {
        alias.at("ip").required().follows(ADDRESS);
        alias.list("hostnames").for_each(|name| name.follows(SUBDOMAIN));
    }
}

fn placement(spec: &Field) {
    metadata::labels(&spec.at("nodeSelector"));
    for toleration in spec.list("tolerations") {
        let (key, operator) = (toleration.at("key"), toleration.at("operator"));
        key.follows(QUALIFIED_NAME);
        operator.one_of("Equal Exists");
        operator.invalid_if(key.is_empty() && operator.text() != "Exists", "must be Exists when `key` is empty");
        operator.invalid_if(toleration.at("value").is_set() && operator.text() == "Exists", "must be Equal when `value` is set");
        toleration.at("effect").one_of("NoSchedule PreferNoSchedule NoExecute");
    }
    for constraint in spec.list("topologySpreadConstraints") {
        constraint.at("maxSkew").required().at_least(1);
        constraint.at("whenUnsatisfiable").required().one_of("DoNotSchedule ScheduleAnyway");
        pod_term(&constraint);
    }
}

fn affinity(affinity: &Field) {
    if let Some(required) = affinity.at("nodeAffinity").get(REQUIRED) {
        required.at("nodeSelectorTerms").required();
        required.list("nodeSelectorTerms").for_each(|term| node_term(&term));
    }
    for rules in affinity.present("nodeAffinity podAffinity podAntiAffinity") {
        for preference in rules.list(PREFERRED) {
            preference.at("weight").required().between(1, 100);
            node_term(&preference.at("preference"));
        }
    }
    for rules in affinity.present("podAffinity podAntiAffinity") {
        rules.list(REQUIRED).for_each(|term| pod_term(&term));
        rules.list(PREFERRED).for_each(|preference| pod_term(&preference.at("podAffinityTerm")));
    }
}

fn node_term(term: &Field) {
    for expression in term.list("matchExpressions") {
        metadata::requirement(&expression, "In NotIn Exists DoesNotExist Gt Lt");
    }
}

fn pod_term(term: &Field) {
    term.at("topologyKey").required().follows(QUALIFIED_NAME);
    term.present("labelSelector namespaceSelector").iter().for_each(metadata::selector);
}
