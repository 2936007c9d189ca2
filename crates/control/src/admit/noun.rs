//! Admission of nouns: what they come to has to be possible.

use super::{container, place};
use api::{
    Bytes, Error, Name, Result, Snapshot, Timestamp,
    noun::{Kind, Record},
    snapshot::Forward,
    spec::{ContainerSpec, JobSpec, PublishedPort},
    validate,
};
use plan::Reach;
use std::sync::Arc;

/// Largest size of all records together, as JSON, in bytes: a server is told all of them in one message if its containers have them all.
const TOGETHER: usize = 32 << 20;

/// Refuses a record with which all would be larger than a server can be told.
pub fn has_room(snapshot: &Snapshot, record: &Record) -> Result<()> {
    let own = (record.spec.kind(), &record.name);
    let others = Kind::ALL.iter().flat_map(|kind| snapshot.records.of(*kind));
    let others = others.map(AsRef::as_ref).filter(|other| (other.spec.kind(), &other.name) != own);
    let size = |record: &Record| serde_json::to_vec(&record.alone()).map_or(0, |text| text.len());
    let taken: usize = others.filter(|other| other.spec.size().is_some_and(|size| size.0 > SMALL)).map(size).sum();
    let asked = size(record);
    if asked as u64 <= SMALL || taken + asked <= TOGETHER {
        return Ok(());
    }
    let free = Bytes(TOGETHER.saturating_sub(taken) as u64);
    let error =
        format!("{} {} is too large: configs, secrets and certificates have {free} left of 32M together", own.0.word(), own.1);
    Err(Error::usage(error).hint("put large files into an image or a volume"))
}

/// Smaller ones are not counted: ten thousand of them are a few megabytes.
const SMALL: u64 = 1 << 10;

/// Refuses a record whose containers could not be made as it says.
pub fn check(snapshot: &Snapshot, record: &Record, now: Timestamp) -> Result<()> {
    let (own, before) = ((record.spec.kind(), record.name.clone()), snapshot.records.get(record.spec.kind(), &record.name));
    let snapshot = &plan::with_renames(snapshot, record)?;
    let expansion = plan::expansion(snapshot, record);
    let floating = record.spec.floating().into_iter().flat_map(|vip| &vip.servers);
    if before.is_none() && Kind::MANAGED.contains(&own.0) {
        container::free(snapshot, &record.name)?;
        floating
            .chain(expansion.forward.iter().flat_map(|own| &own.servers))
            .try_for_each(|server| container::present(snapshot, server))?;
    }
    for spec in expansion.containers {
        match snapshot.containers.get(&spec.name).filter(|_| snapshot.owners.get(&spec.name) == Some(&own)) {
            Some(known) => changed(snapshot, known, spec, now)?,
            None => drop(container::create(snapshot, spec, now)?),
        }
    }
    expansion.jobs.into_iter().try_for_each(|spec| job(snapshot, spec, now))?;
    expansion.forward.iter().try_for_each(|wanted| forward(snapshot, &record.name, wanted))
}

fn changed(snapshot: &Snapshot, known: &ContainerSpec, spec: ContainerSpec, now: Timestamp) -> Result<()> {
    let moves = known.server != spec.server;
    // One that is made anew says so by its time.
    if moves && known.created == spec.created {
        return Err(Error::usage(format!("{} cannot move to another server", spec.name)).hint("delete it, and make it there"));
    }
    spec.server.iter().filter(|_| moves).try_for_each(|server| container::present(snapshot, server))?;
    validate::check(validate::pod(&spec.template))?;
    let new = spec.template.publish.iter().filter(|port| moves || !known.template.publish.contains(port));
    are_free(snapshot, &new.copied().collect::<Vec<_>>(), &spec.name, Reach::On(spec.server.as_ref()))?;
    // Other limits need room on the server, which the trial placement below finds out.
    let limits = |spec: &ContainerSpec| spec.template.containers.first().map(|main| main.limits.clone());
    if !moves && limits(known) == limits(&spec) {
        let placed = snapshot.container_plans.get(&spec.name).and_then(|plan| Some(plan.placement.as_ref()?.server.clone()));
        return plan::check_platform(snapshot, &spec.template, placed.as_slice());
    }
    // A promotion removes both primary and replica, so the new primary must be sure of its place.
    let (mut trial, name) = (snapshot.clone(), spec.name.clone());
    trial.container_plans.remove(&name);
    trial.containers.insert(name.clone(), Arc::new(spec));
    place(&trial, &name, now).map(drop)
}

fn job(snapshot: &Snapshot, spec: JobSpec, now: Timestamp) -> Result<()> {
    validate::check(validate::job(&spec))?;
    let (name, known) = (spec.name.clone(), snapshot.jobs.get(&spec.name));
    let new = spec.template.publish.iter().filter(|port| known.is_none_or(|known| !known.template.publish.contains(port)));
    are_free(snapshot, &new.copied().collect::<Vec<_>>(), &name, Reach::Everywhere)?;
    if known.is_some() {
        return plan::check_platform(snapshot, &spec.template, &spec.placement.servers);
    }
    let mut trial = snapshot.clone();
    trial.jobs.insert(name.clone(), Arc::new(spec));
    place(&trial, &name, now).map(drop)
}

fn forward(snapshot: &Snapshot, name: &Name, wanted: &Forward) -> Result<()> {
    let port = |own: &Forward| PublishedPort {
        host: own.route.port,
        container: own.route.port,
        count: 1,
        protocol: own.route.protocol,
        address: None,
    };
    if snapshot.forwards.get(name).map(port) == Some(port(wanted)) {
        return Ok(());
    }
    let mut reaches =
        wanted.servers.iter().map(|server| Reach::On(Some(server))).chain(wanted.servers.is_empty().then_some(Reach::Everywhere));
    reaches.try_for_each(|reach| are_free(snapshot, &[port(wanted)], name, reach))
}

fn are_free(snapshot: &Snapshot, ports: &[PublishedPort], who: &Name, reach: Reach<'_>) -> Result<()> {
    let mut taken = plan::ports_in_use(snapshot, ports, reach).into_iter().chain(plan::ports_taken(snapshot, ports, who, reach));
    taken.next().map_or(Ok(()), |first| Err(Error::conflict(first)))
}
