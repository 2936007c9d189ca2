//! Shared storage (NFS shares and GlusterFS or MooseFS pools): validates changes, builds the servers' assignments, and reports
//! health.

mod health;
mod lost_changes;
mod pool;
mod removal;
mod restoration;
mod share;
#[cfg(test)]
pub(crate) mod testing;

pub use health::{explain, health, pools_relying_on};
pub use lost_changes::newer_sources;
pub use pool::promote;
pub use removal::{Removal, Surveys};
pub use restoration::{check_host_ports, ports_of, restored};

use api::{
    ClusterState, Error, Name, Result, Timestamp,
    cluster::server::ServerSpec,
    resource::{Kind, Record, Spec, share::overlap},
    trash::{Definition, DefinitionKey, DeletedPool},
    volume::{
        Storage, Volume,
        shared_storage::{AssignedSource, MountState, Source, SourceReport},
    },
};
use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
};

/// Returns every NFS share and storage pool. Shares and pools have one common namespace.
pub fn sources(state: &ClusterState) -> impl Iterator<Item = (&Record, Source)> {
    let records = state.records.of_kind(Kind::Share).chain(state.records.of_kind(Kind::Pool));
    records.filter_map(|record| Some((record.as_ref(), record.spec.storage_source()?)))
}

/// Returns the NFS share or storage pool with this name.
pub fn find<'a>(state: &'a ClusterState, name: &Name) -> Option<&'a Record> {
    [Kind::Share, Kind::Pool].into_iter().find_map(|kind| state.records.get(kind, name)).map(AsRef::as_ref)
}

/// Returns the pools in the trash, each with its entry's id and definition.
pub fn deleted_pools(state: &ClusterState) -> impl Iterator<Item = (&str, &Arc<Definition>, &DeletedPool)> {
    state.trash.iter().filter_map(|(key, one)| {
        let pool = one.pool.as_deref()?;
        if let DefinitionKey::Entry(id) = DefinitionKey::parse(key)? { Some((id, one, pool)) } else { None }
    })
}

/// Returns the id and the contents of the trash's entry for the pool that has this name and creation time.
pub fn entry_of<'a>(state: &'a ClusterState, name: &Name, created: Timestamp) -> Option<(&'a str, &'a DeletedPool)> {
    let mut all = deleted_pools(state).map(|(id, _, pool)| (id, pool));
    all.find(|(_, pool)| pool.record.name == *name && pool.record.created == created)
}

/// Returns the volumes that are stored in the share or pool with this name.
pub fn volumes<'a>(state: &'a ClusterState, name: &'a Name) -> impl Iterator<Item = &'a Volume> {
    state.volumes.values().map(AsRef::as_ref).filter(move |volume: &&Volume| volume.storage.source.as_ref() == Some(name))
}

/// Describes the shares and pools that have data on this server, such as `pool media`.
pub(crate) fn sources_on(state: &ClusterState, server: &Name) -> impl Iterator<Item = String> {
    let is_there = move |source: &Source| match source {
        Source::Share(share) => share.server == *server,
        Source::Pool(pool) => pool.parts.iter().any(|part| part.server == *server),
        Source::External(_) => false,
    };
    let there = sources(state).filter(move |(_, source)| is_there(source));
    there.map(|(record, _)| format!("{} {}", record.spec.kind().as_str(), record.name))
}

/// Describes a share, pool or volume that has data on this server. Returns `None` if there is none.
pub fn data_on(state: &ClusterState, server: &Name) -> Option<String> {
    let volume = || state.volumes.values().find(|volume| volume.holder.as_ref() == Some(server));
    sources_on(state, server).next().or_else(|| volume().map(|volume| format!("volume {}", volume.name)))
}

/// Returns the IPv4 address from which a server is allowed to access shared storage. A server behind NAT has none, because it
/// shares its address with machines outside the cluster.
fn address(server: &ServerSpec) -> Option<Ipv4Addr> {
    match server.address {
        IpAddr::V4(address) if server.mesh.nat.is_none() => Some(address),
        _ => None,
    }
}

fn report<'a>(state: &'a ClusterState, server: &Name, name: &Name) -> Option<&'a SourceReport> {
    state.reports.get(server)?.shared.get(name)
}

/// Returns the NFS shares and storage pools in the form in which they are sent to every agent.
pub(crate) fn assigned_sources(state: &ClusterState) -> BTreeMap<Name, AssignedSource> {
    let one = |(record, source): (&Record, Source)| {
        let addresses = state.servers.values().filter_map(|server| Some((server.name.clone(), address(server)?))).collect();
        let volumes = volumes(state, &record.name).map(|volume| volume.name.clone()).collect();
        (record.name.clone(), AssignedSource { created: record.created, changed: record.changed, source, addresses, volumes })
    };
    sources(state).filter(|(record, _)| lost_changes::successor(state, record).is_none()).map(one).collect()
}

/// Returns the servers that mount the share or pool of a volume. Servers whose mount is ready come first.
pub(crate) fn mounting_servers(state: &ClusterState, storage: &Storage) -> Vec<Name> {
    let found = sources(state)
        .find(|(record, source)| Some(&record.name) == storage.source.as_ref() && source.driver() == storage.driver);
    let Some((record, source)) = found else { return Vec::new() };
    let mount = |server: &Name| report(state, server, &record.name).map(|report| &report.mount);
    let mounts = |server: &&Name| match &source {
        Source::Share(share) => share.is_mounted_on(server),
        Source::Pool(_) | Source::External(_) => mount(server) != Some(&MountState::Absent),
    };
    let mut servers: Vec<_> = state.servers.keys().filter(mounts).cloned().collect();
    servers.sort_by_key(|server| !matches!(mount(server), Some(MountState::Ready(_))));
    servers
}

/// Validates a new or changed share or pool, and fills in the values that the manager chooses. A change that replaces a part must
/// also pass [`Removal::check`].
pub fn admit(state: &ClusterState, record: Record) -> Result<Record> {
    let (name, before) = (&record.name, find(state, &record.name));
    if let Some(newer) = before.and_then(|before| lost_changes::successor(state, before)) {
        return Err(Error::conflict(format!("pool {name} cannot run, because the newer pool {newer} has its ports"))
            .hint(format!("it was deleted in changes that the store has lost: roost pool delete {name}")));
    }
    let spec: Spec = match (record.spec.clone(), before.map(|before| &before.spec)) {
        (Spec::Share(spec), None) => share::add(state, name, spec)?.into(),
        (Spec::Share(spec), Some(Spec::Share(old))) => share::change(state, name, spec, old)?.into(),
        (Spec::Pool(spec), None) => pool::add(state, spec)?.into(),
        (Spec::Pool(spec), Some(Spec::Pool(old))) => pool::change(state, name, spec, old)?.into(),
        _ => return Err(Error::conflict(format!("there is a share or pool {name} already"))),
    };
    spec.storage_source().iter().try_for_each(|source| check_paths_disjoint(state, name, source))?;
    Ok(Record { spec, ..record })
}

fn check_paths_disjoint(state: &ClusterState, name: &Name, source: &Source) -> Result<()> {
    let others: Vec<_> = sources(state).filter(|(other, _)| other.name != *name).collect();
    let mut taken: Vec<_> =
        others.iter().flat_map(|(other, source)| source.directories().into_iter().map(|place| (&other.name, place))).collect();
    for place in source.directories() {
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

/// Rejects a server that cannot take part in a share or pool, because it is not directly reachable at an IPv4 address.
pub fn check_directly_reachable(server: &ServerSpec) -> Result<()> {
    let refusal = || {
        Error::usage(format!("server {} is behind NAT or a firewall: shares and pools need a direct IPv4 address", server.name))
    };
    address(server).filter(|_| server.accepts_inbound()).map(drop).ok_or_else(refusal)
}
