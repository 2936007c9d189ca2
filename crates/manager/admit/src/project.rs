//! Admission of a project's settings, and the defaults that they give its containers.

use crate::sites::covers;
use api::{
    ClusterState, Error, Name, Result,
    project::{Project, ProjectId, local_name},
    resource::{Kind, Spec},
    spec::{Limits, PodTemplate, validate},
};

/// The maximum number of a project's inbound rules. Each becomes a firewall rule on every server.
const INBOUND_MAX: usize = 256;

/// Checks that a project accepts new objects.
pub fn check_open(state: &ClusterState, id: ProjectId) -> Result<()> {
    match state.projects.get(id) {
        Some(project) if project.deleting => Err(Error::conflict(format!("project {} is being deleted", project.name))),
        None if !id.is_default() => Err(Error::not_found("the project does not exist")),
        _ => Ok(()),
    }
}

/// Refuses the name of a new object if a name that is derived from it by a suffix could start with a project's prefix.
pub fn check_new_name(stored: &str) -> Result<()> {
    if ProjectId::of(&format!("{}--", local_name(stored))).is_default() {
        return Ok(());
    }
    Err(Error::usage("names that consist of 0p and six hex digits are reserved for projects"))
}

/// Gives the containers of the workload `name` its project's default limits where they have none. A larger reservation raises the
/// default.
pub fn apply_default_limits(state: &ClusterState, name: &Name, template: &mut PodTemplate) {
    let Some(settings) = state.projects.get(name.project()).map(|project| &project.settings) else { return };
    for limits in template.containers.iter_mut().map(|container| &mut container.limits) {
        limits.cpu = limits.cpu.or(settings.default_cpu.map(|cpu| cpu.max(limits.reserved_cpu())));
        limits.memory = limits.memory.or(settings.default_memory.map(|memory| memory.max(limits.reserved_memory())));
    }
}

/// Validates a project's settings, alone and against those of the other projects.
pub fn check_settings(state: &ClusterState, project: &Project) -> Result<()> {
    validate::check(problems(state, project))?;
    let own = &project.settings.allowed;
    for other in state.projects.all().filter(|other| other.id != project.id) {
        let theirs = &other.settings.allowed;
        let meets = |range: &&[u16; 2]| own.port_ranges.iter().any(|own| own[0] <= range[1] && range[0] <= own[1]);
        if let Some([first, last]) = theirs.port_ranges.iter().find(meets) {
            return Err(Error::conflict(format!("project {} has the ports {first}-{last}", other.name)));
        }
        // Certificates are stored by host name, so a name has one project even across web servers.
        let meets = |host: &&String| own.hosts.values().flatten().any(|own| covers(own, host) || covers(host, own));
        if let Some(host) = theirs.hosts.values().flatten().find(meets) {
            return Err(Error::conflict(format!("project {} has the host name {host}", other.name)));
        }
    }
    check_sites(state, project)
}

/// Checks that a project keeps the host names of its sites on shared web servers.
fn check_sites(state: &ClusterState, project: &Project) -> Result<()> {
    for name in state.projects.get(project.id).into_iter().flat_map(|before| before.settings.allowed.hosts.keys()) {
        let Some(Spec::Webserver(spec)) = state.records.get(Kind::Webserver, name).map(|record| &record.spec) else { continue };
        let is_kept = |host: &str| project.settings.allowed.hosts.get(name).into_iter().flatten().any(|own| covers(own, host));
        if let Some((host, _)) = spec.sites.iter().find(|(host, site)| site.project == project.id && !is_kept(host.as_str())) {
            return Err(Error::conflict(format!("project {} serves {host} on {name}: delete that site first", project.name)));
        }
    }
    Ok(())
}

fn problems(state: &ClusterState, Project { name, id, settings, .. }: &Project) -> Vec<String> {
    let (allowed, inbound) = (&settings.allowed, &settings.inbound);
    let mut all = Limits { cpu: settings.default_cpu, memory: settings.default_memory, ..Limits::default() }.validate();
    let rules = [
        (!name.project().is_default(), "names that start with 0p, six hex digits and -- are reserved"),
        (
            id.is_default() && !(allowed.port_ranges.is_empty() && allowed.hosts.is_empty()),
            "the default project has all ports and host names that no other project has",
        ),
        (allowed.hosts.keys().any(|name| !name.project().is_default()), "only the default project can share web servers"),
        (inbound.iter().any(|rule| rule.from == *id), "a project needs no rule to connect to itself"),
        (inbound.iter().any(|rule| rule.port == Some(0)), "a rule cannot allow port 0"),
        (inbound.iter().any(|rule| state.projects.name_of(rule.from).is_none()), "a rule names a project that does not exist"),
    ];
    all.extend(rules.into_iter().filter(|(is_broken, _)| *is_broken).map(|(_, message)| message.to_owned()));
    all.extend((inbound.len() > INBOUND_MAX).then(|| format!("a project has at most {INBOUND_MAX} inbound rules")));
    let ranges = allowed.port_ranges.iter().filter(|[first, last]| *first == 0 || first > last);
    all.extend(ranges.map(|[first, last]| format!("{first}-{last} is not a range of ports: write it as 8000-8099")));
    let hosts = allowed.hosts.values().flatten().filter(|host| !is_host_pattern(host));
    all.extend(hosts.map(|host| format!("{host:?} is not a host name in lower case, such as shop.example.com or *.example.com")));
    all
}

fn is_host_pattern(pattern: &str) -> bool {
    let is_letter = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    pattern.strip_prefix("*.").unwrap_or(pattern).split('.').all(|label| !label.is_empty() && label.bytes().all(is_letter))
}
