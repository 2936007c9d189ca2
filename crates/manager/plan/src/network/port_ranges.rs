//! The ports that each project may publish: its own ranges, or for the default project all other ports.

use api::{
    ClusterState, Error, Name, Result,
    primitives::diff::changed_keys,
    project::ProjectId,
    resource::{Vservice, vservice::NODE_PORTS},
    spec::{PortRange, PublishedPort},
};

/// Returns the first and last port of each range that a project has been given.
pub fn ranges_of(state: &ClusterState, project: ProjectId) -> &[[u16; 2]] {
    state.projects.get(project).map(|project| project.settings.allowed.port_ranges.as_slice()).unwrap_or_default()
}

/// Returns ports that keep a project from publishing `wanted`, and the reason.
pub fn obstacle(state: &ClusterState, project: ProjectId, wanted: PortRange) -> Option<(PortRange, String)> {
    let range = |[first, last]: &[u16; 2]| PortRange { first: *first, last: *last, ..wanted };
    if project.is_default() {
        let all = state.projects.all().flat_map(|other| &other.settings.allowed.port_ranges);
        let reserved = all.map(range).find(|other| other.overlap(wanted).is_some())?;
        return Some((reserved, "reserved for another project".to_owned()));
    }
    let own = ranges_of(state, project).iter().map(range);
    if own.clone().any(|own| own.overlap(wanted) == Some(wanted)) {
        return None;
    }
    let spans = own.map(PortRange::span).collect::<Vec<_>>().join(", ");
    let spans = if spans.is_empty() { "an administrator has given it none" } else { spans.as_str() };
    Some((wanted, format!("outside the port ranges of this project ({spans})")))
}

/// Whether a project's virtual services may take a port. All projects share the node ports that are in no project's ranges.
pub fn allows_vservice(state: &ClusterState, project: ProjectId, port: PortRange) -> bool {
    obstacle(state, project, port).is_none()
        || NODE_PORTS.contains(&port.first) && obstacle(state, ProjectId::DEFAULT, port).is_none()
}

/// Returns the ports that the container, job or load balancer of this name publishes.
fn published(state: &ClusterState, name: &Name) -> Vec<PortRange> {
    let template = state.jobs.get(name).map(|job| &job.template).or(state.containers.get(name).map(|spec| &spec.template));
    let own = template.into_iter().flat_map(|template| &template.publish).map(PublishedPort::host_ports);
    own.chain(state.forwards.get(name).map(|forward| forward.route.ports())).collect()
}

/// Checks that each newly published port is one that its project may publish.
pub fn check_new_ports(before: &ClusterState, after: &ClusterState) -> Result<()> {
    let workloads = changed_keys(&before.jobs, &after.jobs).chain(changed_keys(&before.containers, &after.containers));
    for name in workloads.chain(changed_keys(&before.forwards, &after.forwards)) {
        let known = published(before, name);
        for ports in published(after, name).into_iter().filter(|ports| !known.contains(ports)) {
            if let Some((_, reason)) = obstacle(after, name.project(), ports) {
                return Err(Error::conflict(format!("{} is {reason}: choose another", ports.describe())));
            }
        }
    }
    Ok(())
}

/// Checks that a change to a project's ranges takes no port from a workload that publishes it.
pub fn check_ranges_in_use(before: &ClusterState, after: &ClusterState, changed: ProjectId) -> Result<()> {
    if ranges_of(before, changed) == ranges_of(after, changed) {
        return Ok(());
    }
    for (name, spec) in Vservice::all(&after.records) {
        let project = name.project();
        let is_lost = |port: &PortRange| allows_vservice(before, project, *port) && !allows_vservice(after, project, *port);
        if let Some(port) = spec.host_ports().find(is_lost) {
            let (name, project) = (name.local(), after.projects.name_of(project).unwrap_or_default());
            return Err(Error::conflict(format!(
                "vservice {name} in project {project} has {}: change it first",
                port.describe()
            )));
        }
    }
    for name in after.jobs.keys().chain(after.containers.keys()).chain(after.forwards.keys()) {
        let project = name.project();
        let is_lost =
            |ports: &PortRange| obstacle(after, project, *ports).is_some() && obstacle(before, project, *ports).is_none();
        if let Some(ports) = published(after, name).into_iter().find(is_lost) {
            let (name, project) = (name.local(), after.projects.name_of(project).unwrap_or_default());
            return Err(Error::conflict(format!(
                "{name} in project {project} publishes {}: unpublish it first",
                ports.describe()
            )));
        }
    }
    Ok(())
}
