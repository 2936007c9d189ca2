//! Shares and pools: which changes are safe, what servers are told, and how healthy they are.

mod health;
mod pool;
mod share;

pub use health::{explain, health};
pub use pool::promote;

use api::{
    Error, Name, Result, Snapshot,
    noun::{Kind, Record, Spec, share::overlap},
    server::ServerSpec,
    shared::{AssignedSource, MountState, Source, SourceReport},
    volume::{Storage, Volume},
};
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
};

/// Every share and pool. They have one set of names.
pub fn sources(snapshot: &Snapshot) -> impl Iterator<Item = (&Record, Source)> {
    let records = snapshot.records.of(Kind::Share).chain(snapshot.records.of(Kind::Pool));
    records.filter_map(|record| Some((record.as_ref(), Source::of(&record.spec)?)))
}

/// The share or pool of this name.
pub fn find<'a>(snapshot: &'a Snapshot, name: &Name) -> Option<&'a Record> {
    [Kind::Share, Kind::Pool].into_iter().find_map(|kind| snapshot.records.get(kind, name)).map(AsRef::as_ref)
}

/// The volumes in a source.
pub fn volumes<'a>(snapshot: &'a Snapshot, name: &'a Name) -> impl Iterator<Item = &'a Volume> {
    snapshot.volumes.values().map(AsRef::as_ref).filter(move |volume: &&Volume| volume.storage.source.as_ref() == Some(name))
}

/// A share, pool or volume that the cluster could not use without this server, in words.
pub fn data_on(snapshot: &Snapshot, server: &Name) -> Option<String> {
    let is_there = |source: &Source| match source {
        Source::Share(share) => share.server == *server,
        Source::Pool(pool) => pool.parts.iter().any(|part| part.server == *server),
    };
    let source = sources(snapshot).find(|(_, source)| is_there(source));
    let volume = || snapshot.volumes.values().find(|volume| volume.holder.as_ref() == Some(server));
    let source = source.map(|(record, _)| format!("{} {}", record.spec.kind().word(), record.name));
    source.or_else(|| volume().map(|volume| format!("volume {}", volume.name)))
}

/// Clients are admitted by address. A server behind NAT shares its address with strangers.
fn address(server: &ServerSpec) -> Option<Ipv4Addr> {
    match server.address {
        IpAddr::V4(address) if server.mesh.nat.is_none() => Some(address),
        _ => None,
    }
}

fn report<'a>(snapshot: &'a Snapshot, server: &Name, name: &Name) -> Option<&'a SourceReport> {
    snapshot.reports.get(server)?.shared.get(name)
}

/// What every server is told.
pub(crate) fn assigned(snapshot: &Snapshot) -> BTreeMap<Name, AssignedSource> {
    let one = |(record, source): (&Record, Source)| {
        let addresses = snapshot.servers.values().filter_map(|server| Some((server.name.clone(), address(server)?))).collect();
        let volumes = volumes(snapshot, &record.name).map(|volume| volume.name.clone()).collect();
        (record.name.clone(), AssignedSource { created: record.created, changed: record.changed, source, addresses, volumes })
    };
    sources(snapshot).map(one).collect()
}

/// The servers that mount the source of a volume. Those whose mount answers come first.
pub(crate) fn reach(snapshot: &Snapshot, storage: &Storage) -> Vec<Name> {
    let found = sources(snapshot)
        .find(|(record, source)| Some(&record.name) == storage.source.as_ref() && source.driver() == storage.driver);
    let Some((record, source)) = found else { return Vec::new() };
    let mount = |server: &Name| report(snapshot, server, &record.name).map(|report| &report.mount);
    let mounts = |server: &&Name| match &source {
        Source::Share(share) => share.is_mounted_on(server),
        Source::Pool(_) => mount(server) != Some(&MountState::Absent),
    };
    let mut servers: Vec<_> = snapshot.servers.keys().filter(mounts).cloned().collect();
    servers.sort_by_key(|server| !matches!(mount(server), Some(MountState::Ready(_))));
    servers
}

/// The record with what the manager chooses, unless the change would endanger data.
pub fn settle(snapshot: &Snapshot, record: Record) -> Result<Record> {
    let (name, before) = (&record.name, find(snapshot, &record.name));
    let spec: Spec = match (record.spec.clone(), before.map(|before| &before.spec)) {
        (Spec::Share(spec), None) => share::add(snapshot, name, spec)?.into(),
        (Spec::Share(spec), Some(Spec::Share(old))) => share::change(snapshot, name, spec, old)?.into(),
        (Spec::Pool(spec), None) => pool::add(snapshot, spec)?.into(),
        (Spec::Pool(spec), Some(Spec::Pool(old))) => pool::change(snapshot, name, spec, old)?.into(),
        _ => return Err(Error::conflict(format!("there is a share or pool {name} already"))),
    };
    Source::of(&spec).iter().try_for_each(|source| are_apart(snapshot, name, source))?;
    Ok(Record { spec, ..record })
}

fn are_apart(snapshot: &Snapshot, name: &Name, source: &Source) -> Result<()> {
    let others: Vec<_> = sources(snapshot).filter(|(other, _)| other.name != *name).collect();
    let mut taken: Vec<_> =
        others.iter().flat_map(|(other, source)| source.places().into_iter().map(|place| (&other.name, place))).collect();
    for place in source.places() {
        if let Some((owner, other)) =
            taken.iter().find(|(_, other)| other.server == place.server && overlap(other.path, place.path))
        {
            return Err(Error::conflict(format!(
                "{}:{} overlaps {}, which belongs to {owner}",
                place.server, place.path, other.path
            )));
        }
        taken.push((name, place));
    }
    Ok(())
}

/// Refuses a server that cannot take part.
pub fn is_direct(server: &ServerSpec) -> Result<()> {
    let refusal = || {
        Error::usage(format!("server {} is behind NAT or a firewall: shares and pools need a direct IPv4 address", server.name))
    };
    address(server).filter(|_| server.accepts_inbound()).map(drop).ok_or_else(refusal)
}
