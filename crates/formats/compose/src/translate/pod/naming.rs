//! Translates the names of a pod and the settings of its resolver.

use crate::{
    Position,
    model::ExtraHost,
    translate::{Entry, given, report::Report},
};
use api::{
    Result,
    collections::Order as _,
    spec::{DnsOptions, HostEntry, NetworkMode},
};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum length of a name in DNS.
const HOST_MAX: usize = 253;
/// The number of DNS servers that a resolver asks.
const SERVERS_MAX: usize = 3;

fn full_hostname(entry: Entry) -> Option<String> {
    let name = given(&entry.service.hostname)?;
    Some(given(&entry.service.domainname).map_or_else(|| name.clone(), |domain| format!("{name}.{domain}")))
}

/// Returns the names under which the other services of the stack reach a pod.
pub(super) fn host_names(members: &[Entry], link_aliases: &BTreeMap<&str, Vec<&str>>) -> Vec<String> {
    let mut names = BTreeSet::new();
    for entry in members {
        let (service, full) = (entry.service, full_hostname(*entry));
        let aliases = service.networks.values().flatten().flat_map(|network| &network.aliases);
        let own = [&service.container_name, &service.hostname].into_iter().chain(&full).chain(aliases).map(String::as_str);
        let links = link_aliases.get(entry.name).into_iter().flatten().copied();
        names.extend(own.chain(links).chain([entry.name]).map(|name| name.trim_end_matches('.').to_ascii_lowercase()));
    }
    // A resolver would not ask for any other name.
    let is_label =
        |label: &str| (1..=63).contains(&label.len()) && label.bytes().all(|c| c.is_ascii_alphanumeric() || b"_-".contains(&c));
    names.into_iter().filter(|name| name.len() <= HOST_MAX && name.split('.').all(is_label)).collect()
}

pub fn host_entries(hosts: &[ExtraHost], at: &Position) -> Result<Vec<HostEntry>> {
    let parse = |host: &ExtraHost| format!("{}={}", host.name, host.address.trim()).parse::<HostEntry>();
    let entries: Result<Vec<_>> = hosts.iter().map(parse).collect();
    let mut entries =
        entries.map_err(|_| at.error("each item of extra_hosts needs a host name, and an IP address or host-gateway"))?;
    entries.order_by(|one, other| one.name.cmp(&other.name));
    Ok(entries)
}

pub(super) fn dns_options(members: &[Entry], network: NetworkMode, report: &mut Report) -> DnsOptions {
    let leader = members[0];
    let service = leader.service;
    let hosts =
        members.iter().filter_map(|entry| report.check(host_entries(&entry.service.extra_hosts, entry.at(&["extra_hosts"]))));
    let mut options = DnsOptions {
        hostname: full_hostname(leader).filter(|_| service.uts != "host"),
        hosts: hosts.flatten().collect(),
        search: service.dns_search.iter().filter_map(|domain| given(domain)).collect(),
        options: service.dns_opt.clone(),
        ..DnsOptions::default()
    };
    if let Some(name) = options.hostname.take_if(|name| name.contains("{{")) {
        let at = leader.at(&["hostname"]);
        report.note(at, format!("the hostname {} has no effect: Swarm's templates are not filled in", at.quote(&name)));
    }
    let servers: Vec<&String> = service.dns.iter().filter(|server| !server.is_empty()).collect();
    let (at, project) = (leader.at(&["dns"]), leader.project);
    let is_alone = project.model.services.len() + project.disabled_services.len() == members.len();
    if is_alone || matches!(network, NetworkMode::Host | NetworkMode::None) {
        let parsed =
            servers.iter().take(SERVERS_MAX).map(|server| server.parse().map_err(|_| at.error("dns must list IP addresses")));
        options.servers = report.check(parsed.collect::<Result<Vec<_>>>()).unwrap_or_default();
    } else if !servers.is_empty() {
        report.note(at, "dns has no effect in a project of several services: only the cluster's DNS server knows their names");
    }
    options
}
