//! Validates new and changed NFS shares.

use crate::workload::workloads;
use api::{ClusterState, Error, Name, Result, resource::Share, volume::shared_storage::Source};

/// Validates a new share and assigns its NFS export id. A share is also a volume of the same name, so that name must be free.
pub fn add(state: &ClusterState, name: &Name, spec: Share) -> Result<Share> {
    if state.volumes.contains_key(name.as_str())
        || state.reports.values().any(|report| report.usage.volumes.contains(name.as_str()))
    {
        return Err(Error::conflict(format!("there is a volume {name} already: give the share another name")));
    }
    let numbers =
        super::sources(state).filter_map(|(_, source)| if let Source::Share(other) = source { Some(other.number) } else { None });
    let taken: Vec<_> = numbers.collect();
    // A running NFS-Ganesha cannot change the path of an export id, so a new share must not reuse the id of one that was just
    // deleted.
    let first = (state.revision % u64::from(u16::MAX)) as u16 + 1;
    let number = (first..=u16::MAX).chain(1..first).find(|number| !taken.contains(number));
    Ok(Share { number: number.ok_or_else(|| Error::conflict("every NFS export id is in use"))?, ..spec })
}

/// Validates a change to a share. Only its list of client servers can change, and a server cannot be removed while one of its
/// instances mounts the share.
pub fn change(state: &ClusterState, name: &Name, spec: Share, before: &Share) -> Result<Share> {
    if (&spec.server, &spec.path) != (&before.server, &before.path) {
        return Err(Error::usage(format!("share {name} cannot change its server or path")).hint("add another share"));
    }
    let is_in_share = |volume: &str| super::volumes(state, name).any(|own| own.name == volume);
    for workload in workloads(state) {
        for placement in
            workload.placements().iter().filter(|one| before.is_mounted_on(&one.server) && !spec.is_mounted_on(&one.server))
        {
            if workload.volumes_of(placement).any(is_in_share) {
                let (user, server) = (workload.owner().instance_name(placement), &placement.server);
                return Err(
                    Error::conflict(format!("share {name} is used by {user} on {server}")).hint("move or remove it first")
                );
            }
        }
    }
    Ok(Share { clients: spec.clients, ..before.clone() })
}
