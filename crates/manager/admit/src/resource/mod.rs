//! Admission of resources, such as databases and load balancers: checks that the containers, jobs and port forwards that a
//! resource needs can be created.

pub mod manifests;
pub mod resource_rights;
pub mod secret_values;
pub mod shared_capacity;
pub mod webhooks;

use super::{Trial, container, place};
use api::{
    Bytes, ClusterState, Error, Name, Result, Timestamp,
    cluster::state::Forward,
    network::wireguard,
    resource::{Kind, NetworkType, Record, Spec},
    spec::{ContainerSpec, JobSpec, PublishedPort, validate},
};
use plan::PortScope;
use std::sync::Arc;

/// The maximum total size of all resource records as JSON, in bytes. A server whose containers use every resource receives all
/// the records in one message.
const MAX_TOTAL_BYTES: usize = 32 << 20;

/// Rejects a record that would take the total size of all records over [`MAX_TOTAL_BYTES`].
pub fn check_total_size(state: &ClusterState, record: &Record) -> Result<()> {
    let own = (record.spec.kind(), &record.name);
    let others = Kind::ALL.iter().flat_map(|kind| state.records.of_kind(*kind));
    let others = others.map(AsRef::as_ref).filter(|other| (other.spec.kind(), &other.name) != own);
    let size = |record: &Record| serde_json::to_vec(&record.without_history()).map_or(0, |text| text.len());
    let taken: usize = others.filter(|other| other.spec.size().is_some_and(|size| size.0 > SMALL_RECORD_BYTES)).map(size).sum();
    let asked = size(record);
    if asked as u64 <= SMALL_RECORD_BYTES || taken + asked <= MAX_TOTAL_BYTES {
        return Ok(());
    }
    let free = Bytes(MAX_TOTAL_BYTES.saturating_sub(taken) as u64);
    let error =
        format!("{} {} is too large: configs, secrets and certificates have {free} left of 32M together", own.0.as_str(), own.1);
    Err(Error::usage(error).hint("put large files into an image or a volume"))
}

/// Resource records up to this size do not count towards [`MAX_TOTAL_BYTES`]: ten thousand of them take only a few megabytes.
const SMALL_RECORD_BYTES: u64 = 1 << 10;

/// Rejects a resource whose containers, jobs or port forwards could not be created as specified.
pub fn check(state: &ClusterState, record: &Record, now: Timestamp) -> Result<()> {
    let (with_new, names) = add_workloads(state, record, now)?;
    let mut trial = Trial::default();
    names.iter().for_each(|name| trial.add(name));
    if trial.is_empty() { Ok(()) } else { trial.run(&with_new, now).map(drop) }
}

/// Like [`check`], but leaves the trial placement of the resource's new containers and jobs to the caller, and returns their
/// names.
pub fn check_without_trial(state: &ClusterState, record: &Record, now: Timestamp) -> Result<Vec<Name>> {
    Ok(add_workloads(state, record, now)?.1)
}

/// Validates what a resource runs. Returns the cluster state with the resource's new containers and jobs, and their names.
fn add_workloads(state: &ClusterState, record: &Record, now: Timestamp) -> Result<(ClusterState, Vec<Name>)> {
    let (own, before) = ((record.spec.kind(), record.name.clone()), state.records.get(record.spec.kind(), &record.name));
    check_wireguard_port(state, record)?;
    check_replica_ports(state, record, before.map(|known| &known.spec))?;
    let state = &plan::with_renames(state, record)?;
    let expansion = plan::expand_record(state, record);
    let floating = record.spec.floating_ip().into_iter().flat_map(|vip| &vip.servers);
    if before.is_none() && Kind::MANAGED.contains(&own.0) {
        container::check_name_available(state, &record.name)?;
        floating
            .chain(expansion.forward.iter().flat_map(|own| &own.servers))
            .try_for_each(|server| container::check_server_alive(state, server))?;
    }
    let (mut with_new, mut names) = (ClusterState::clone(state), Vec::new());
    for spec in expansion.containers {
        match state.containers.get(&spec.name).filter(|_| state.owners.get(&spec.name) == Some(&own)) {
            Some(known) => check_changed_container(state, known, spec, now)?,
            None => {
                let spec = container::prepare(state, spec, now)?;
                names.push(spec.name.clone());
                with_new.containers.insert(spec.name.clone(), Arc::new(spec));
            }
        }
    }
    for spec in expansion.jobs {
        check_job(state, &spec)?;
        if !state.jobs.contains_key(&spec.name) {
            names.push(spec.name.clone());
            with_new.jobs.insert(spec.name.clone(), Arc::new(spec));
        }
    }
    expansion.forward.iter().try_for_each(|wanted| check_forward(state, &record.name, wanted))?;
    Ok((with_new, names))
}

/// Rejects a replica that could not take over, because a port of its database is taken on its server.
fn check_replica_ports(state: &ClusterState, record: &Record, before: Option<&Spec>) -> Result<()> {
    let claims = |spec: &Spec| match spec {
        Spec::Db(db) if db.failover.is_automatic() => db.replica.clone().map(|server| (server, db.publish.clone())),
        _ => None,
    };
    let Some((server, ports)) = claims(&record.spec).filter(|new| before.and_then(claims).as_ref() != Some(new)) else {
        return Ok(());
    };
    check_ports_free(state, &ports, &record.name, PortScope::On(Some(&server)))
}

/// Rejects an encrypted network while WireGuard's port is published.
fn check_wireguard_port(state: &ClusterState, Record { name, spec, .. }: &Record) -> Result<()> {
    if matches!(spec, Spec::Network(network) if network.kind == NetworkType::Wireguard)
        && let Some(owner) = plan::wireguard_port_publisher(state)
    {
        let (port, owner) = (wireguard::PORT, name.mention(owner.as_str()));
        return Err(Error::conflict(format!("the encrypted network {name} needs port {port}/udp, which {owner} publishes"))
            .hint("publish another port there first"));
    }
    Ok(())
}

fn check_changed_container(state: &ClusterState, known: &ContainerSpec, spec: ContainerSpec, now: Timestamp) -> Result<()> {
    let moves = known.server != spec.server;
    // A container that is being recreated has a new creation time, and may change its server.
    if moves && known.created == spec.created {
        return Err(Error::usage(format!("{} cannot move to another server", spec.name))
            .hint("delete it, and create it again on the other server"));
    }
    spec.server.iter().filter(|_| moves).try_for_each(|server| container::check_server_alive(state, server))?;
    validate::check(validate::pod(&spec.template))?;
    let new = spec.template.publish.iter().filter(|port| moves || !known.template.publish.contains(port));
    check_ports_free(state, &new.copied().collect::<Vec<_>>(), &spec.name, PortScope::On(spec.server.as_ref()))?;
    // Changed limits need capacity on the server, which the trial placement below checks.
    let limits = |spec: &ContainerSpec| spec.template.containers.first().map(|main| main.limits.clone());
    if !moves && limits(known) == limits(&spec) {
        let placed = state.container_plans.get(&spec.name).and_then(|plan| Some(plan.placement.as_ref()?.server.clone()));
        return plan::check_platform(state, &spec.template, placed.as_slice());
    }
    // Promoting a database's replica removes the containers of both primary and replica, so check first that the new primary can
    // be placed.
    let (mut trial, name) = (state.clone(), spec.name.clone());
    trial.container_plans.remove(&name);
    trial.containers.insert(name.clone(), Arc::new(spec));
    place(&trial, &name, now).map(drop)
}

fn check_job(state: &ClusterState, spec: &JobSpec) -> Result<()> {
    validate::check(validate::job(spec))?;
    let (name, known) = (spec.name.clone(), state.jobs.get(&spec.name));
    let new = spec.template.publish.iter().filter(|port| known.is_none_or(|known| !known.template.publish.contains(port)));
    check_ports_free(state, &new.copied().collect::<Vec<_>>(), &name, PortScope::Everywhere)?;
    if known.is_some() { plan::check_platform(state, &spec.template, &spec.placement.servers) } else { Ok(()) }
}

fn check_forward(state: &ClusterState, name: &Name, wanted: &Forward) -> Result<()> {
    let port = |own: &Forward| PublishedPort {
        host: own.route.port,
        container: own.route.port,
        count: 1,
        protocol: own.route.protocol,
        address: None,
    };
    if state.forwards.get(name).map(port) == Some(port(wanted)) {
        return Ok(());
    }
    let mut reaches = wanted
        .servers
        .iter()
        .map(|server| PortScope::On(Some(server)))
        .chain(wanted.servers.is_empty().then_some(PortScope::Everywhere));
    reaches.try_for_each(|reach| check_ports_free(state, &[port(wanted)], name, reach))
}

fn check_ports_free(state: &ClusterState, ports: &[PublishedPort], owner: &Name, reach: PortScope<'_>) -> Result<()> {
    let mut taken = plan::ports_in_use(state, ports, reach).into_iter().chain(plan::ports_taken(state, ports, owner, reach));
    taken.next().map_or(Ok(()), |first| Err(Error::conflict(first)))
}
