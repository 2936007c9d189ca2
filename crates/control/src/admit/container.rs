//! Admission of lone containers.

use super::{image, place, references};
use api::{
    Error, Name, Result, Snapshot, Timestamp,
    plan::Owner,
    server::Liveness,
    spec::{ContainerSpec, NetworkMode, PodTemplate, Restart},
    validate,
    view::LimitsRequest,
};
use std::sync::Arc;

/// Checks a new container and fills in what was left open.
pub fn create(snapshot: &Snapshot, mut spec: ContainerSpec, now: Timestamp) -> Result<ContainerSpec> {
    plan::data::share_volumes(snapshot, &mut spec)?;
    plan::data::check_container(snapshot, &spec)?;
    let mut template = spec.template.as_ref().clone();
    plan::choose_ports(snapshot, &mut template, &spec.name, plan::Reach::On(spec.server.as_ref()));
    validate::check(validate::pod(&template))?;
    validate::check(spec.offers.complaints().collect())?;
    if spec.remove_on_exit && spec.template.containers.iter().any(|container| container.restart == Restart::Always) {
        return Err(Error::usage(
            "what is always started again never ends, and is never removed: leave out --rm or --restart always",
        ));
    }
    free(snapshot, &spec.name)?;
    aliases(snapshot, &spec.name, &spec.template)?;
    image::resolve(snapshot, &mut template)?;
    references::check(snapshot, &template)?;
    for volume in template.volumes().filter_map(|name| snapshot.volumes.get(name)) {
        super::mounts::survives(volume, Owner::Container(&spec.name), &template)?;
    }
    references::order(snapshot, &spec.name, &template)?;
    plan::attachable(snapshot, Owner::Container(&spec.name), &template)?;
    spec.template = Arc::new(template);
    spec.created = now;
    if let Some(server) = &spec.server {
        present(snapshot, server)?;
    }
    address(snapshot, &spec)?;
    hosts(snapshot, &spec)?;
    let reach = plan::Reach::On(spec.server.as_ref());
    let in_use = plan::ports_in_use(snapshot, &spec.template.publish, reach).into_iter();
    if let Some(first) = in_use.chain(plan::port_conflicts(snapshot, &spec.template, &spec.name, reach)).next() {
        return Err(Error::conflict(first));
    }
    let mut trial = snapshot.clone();
    trial.containers.insert(spec.name.clone(), Arc::new(spec.clone()));
    place(&trial, &spec.name, now)?;
    Ok(spec)
}

/// The same for somebody who sits at a server and has not said where it goes. What it has of a server, its files or its own addresses, is
/// meant of that one. What it publishes is looked for there too (`curl localhost:8080`), so it goes there if it can.
pub fn create_near(snapshot: &Snapshot, spec: &ContainerSpec, here: Option<&Name>, now: Timestamp) -> Result<ContainerSpec> {
    references::asked(&spec.template)?;
    let is_held = |volume: &str| !plan::data::holders(snapshot, volume).is_empty();
    let open = spec.server.is_none() && spec.address.is_none() && !spec.template.volumes().any(is_held);
    let Some(here) = here.filter(|_| open) else {
        return create(snapshot, spec.clone(), now);
    };
    let near = || create(snapshot, ContainerSpec { server: Some(here.clone()), ..spec.clone() }, now);
    let ports = &spec.template.publish;
    let mounts = spec.template.containers.iter().flat_map(|container| &container.mounts);
    let is_bound =
        ports.iter().any(|port| port.address.is_some()) || mounts.into_iter().any(|mount| mount.source.starts_with('/'));
    match (is_bound, ports.is_empty()) {
        (true, _) => near(),
        (false, false) => near().or_else(|_| create(snapshot, spec.clone(), now)),
        (false, true) => create(snapshot, spec.clone(), now),
    }
}

/// The container with other limits. Where it is there must be room for them.
pub fn limits(snapshot: &Snapshot, spec: &ContainerSpec, asked: &LimitsRequest, now: Timestamp) -> Result<ContainerSpec> {
    let mut template = spec.template.as_ref().clone();
    if let Some(first) = template.containers.first_mut() {
        first.limits = asked.applied_to(&first.limits);
    }
    validate::check(validate::pod(&template))?;
    let fresh = ContainerSpec { template: Arc::new(template), ..spec.clone() };
    // As if it were placed anew with them, where it is.
    let mut trial = snapshot.clone();
    let placement = trial.container_plans.remove(&spec.name).and_then(|plan| plan.placement.clone());
    if let Some(placement) = placement {
        let there =
            ContainerSpec { server: Some(placement.server), address: Some(placement.address), created: now, ..fresh.clone() };
        trial.containers.insert(spec.name.clone(), Arc::new(there));
        place(&trial, &spec.name, now)?;
    }
    Ok(fresh)
}

/// Names that mean something else on every server or in every container.
const TAKEN: [&str; 3] = ["localhost", "gateway", "internal"];

/// No container or job has this name, none that is going away still holds it, and it means nothing else.
pub fn free(snapshot: &Snapshot, name: &Name) -> Result<()> {
    if means_else(snapshot, name) {
        return Err(Error::usage(format!("{name} means something else on a network: choose another name")));
    }
    if snapshot.servers.contains_key(name) {
        return Err(Error::conflict(format!("there is a server {name}: choose another name")));
    }
    if snapshot.containers.contains_key(name) {
        return Err(Error::conflict(format!("there is a container {name} already")).hint(format!("see: roost show {name}")));
    }
    if snapshot.jobs.contains_key(name) {
        return Err(Error::conflict(format!("there is a job {name} already")).hint(format!("see: roost job show {name}")));
    }
    if let Some(record) = snapshot.records.managed(name) {
        return Err(Error::conflict(format!("there is {} {name} already", record.spec.kind().one()))
            .hint(format!("see: roost show {name}")));
    }
    if snapshot.container_plans.contains_key(name) || snapshot.job_plans.contains_key(name) {
        return Err(Error::conflict(format!("{name} is still being removed")).hint("try again in a moment"));
    }
    let lone = snapshot.containers.iter().map(|(other, spec)| (other, &spec.template));
    let all = lone.chain(snapshot.jobs.iter().map(|(other, spec)| (other, &spec.template)));
    match all.into_iter().find(|(_, template)| template.naming.aliases.contains(name)) {
        Some((other, _)) => Err(Error::conflict(format!("{name} leads to {other}, whose alias it is: choose another name"))),
        None => Ok(()),
    }
}

/// Further names lead to no other container or job by its own name. Several may share one, which then leads to all of them.
pub fn aliases(snapshot: &Snapshot, name: &Name, template: &PodTemplate) -> Result<()> {
    let others = template.naming.aliases.iter().filter(|alias| *alias != name);
    let taken = |alias: &&Name| snapshot.containers.contains_key(*alias) || snapshot.jobs.contains_key(*alias);
    if let Some(alias) = template.naming.aliases.iter().find(|alias| means_else(snapshot, alias)) {
        return Err(Error::usage(format!("{alias} means something else on a network: choose another alias")));
    }
    match others.into_iter().find(taken) {
        Some(alias) => Err(Error::conflict(format!("{alias} cannot be an alias: there is a container or job of that name"))),
        None => Ok(()),
    }
}

fn means_else(snapshot: &Snapshot, name: &Name) -> bool {
    let domain = snapshot.cluster.as_ref().map_or("", |cluster| cluster.domain.as_str());
    TAKEN.contains(&name.as_str()) || name.as_str() == domain
}

/// A server of this name exists and answers.
pub fn present(snapshot: &Snapshot, server: &Name) -> Result<()> {
    if !snapshot.servers.contains_key(server) {
        return Err(no_server(snapshot, server));
    }
    match snapshot.liveness(server) {
        Liveness::Alive => Ok(()),
        Liveness::Lost => Err(Error::not_placed(format!("server {server} is down")).hint("see: roost server list")),
        Liveness::AgentAway | Liveness::Unknown => {
            Err(Error::not_placed(format!("the agent of server {server} does not answer")).hint("see: roost server list"))
        }
    }
}

/// The error for a server that is not there, with the ones that are.
pub fn no_server(snapshot: &Snapshot, server: &Name) -> Error {
    Error::not_found(format!("no server {server}")).suggest(server.as_str(), snapshot.servers.keys().map(Name::as_str))
}

/// Host names are names, outside the cluster's domain, and lead nowhere yet.
fn hosts(snapshot: &Snapshot, spec: &ContainerSpec) -> Result<()> {
    let domain = snapshot.cluster.as_ref().map_or("", |cluster| cluster.domain.as_str());
    validate::check(validate::hosts(&spec.hosts, domain))?;
    if !spec.hosts.is_empty() && spec.template.network == NetworkMode::None {
        return Err(Error::usage(format!("{} cannot lead to a container without a network", spec.hosts[0])));
    }
    let others = || snapshot.containers.values().filter(|other| other.name != spec.name);
    match spec.hosts.iter().find_map(|host| Some((host, others().find(|other| other.hosts.contains(host))?))) {
        Some((host, other)) => Err(Error::conflict(format!("host name {host} leads to container {} already", other.name))),
        None => Ok(()),
    }
}

/// An address asked for lies in a server's subnet, in the asked server's if one was asked for, and is free.
pub(super) fn address(snapshot: &Snapshot, spec: &ContainerSpec) -> Result<()> {
    let Some(address) = spec.address else { return Ok(()) };
    if spec.template.network != NetworkMode::Cluster {
        return Err(Error::usage(format!(
            "address {address} is the cluster network's: leave out --ip, or --network none or host"
        )));
    }
    let mut homes = snapshot.servers.values().filter(|server| server.subnet.contains(&address));
    let fits = |server: &&Arc<api::server::ServerSpec>| spec.server.as_ref().is_none_or(|name| *name == server.name);
    let Some(home) = homes.find(fits) else {
        let subnets = match spec.server.as_ref().and_then(|name| snapshot.servers.get(name)) {
            Some(server) => format!("{} on {}", server.subnet, server.name),
            None => snapshot.servers.values().map(|s| format!("{} on {}", s.subnet, s.name)).collect::<Vec<_>>().join(", "),
        };
        return Err(Error::usage(format!("address {address} is outside the subnet: use one of {subnets}")));
    };
    let edge = [home.subnet.network(), home.gateway(), home.subnet.broadcast()];
    if edge.contains(&address) {
        return Err(Error::usage(format!("address {address} is the network's own: use another of {}", home.subnet)));
    }
    match snapshot.placements().find(|(_, placement)| placement.address == address) {
        Some((owner, _)) => Err(Error::conflict(format!("address {address} is taken by {}", owner.name()))),
        None => Ok(()),
    }
}
